//! Collects the writes of an event of a service CA.

use crate::model::effect::{CaRow, CaRowKey, Effect, Row, RowKey};
use crate::model::pki::records::{CaId, ServiceCa};
use crate::rules::writer::EffectWriter;
use crate::state::pki::CaState;
use crate::types::time::{LogIndex, Timestamp};

/// A write to a row of a service CA.
pub(crate) enum CaEffect {
    Put(Box<CaRow>),
    Delete(CaRowKey),
}

/// Collects the writes of one event.
pub(crate) struct CaWriter<'a> {
    pub(crate) state: &'a CaState,
    pub(crate) index: LogIndex,
    pub(crate) at: Timestamp,
    pub(crate) effects: Vec<CaEffect>,
}

impl CaWriter<'_> {
    pub(super) fn put(&mut self, row: CaRow) {
        self.effects.push(CaEffect::Put(Box::new(row)));
    }

    pub(super) fn delete(&mut self, key: CaRowKey) {
        self.effects.push(CaEffect::Delete(key));
    }

    /// Remembers that the roots or keys of a CA have changed.
    pub(super) fn generations_changed(&mut self, id: &CaId) {
        if let Some(ca) = self.state.ca(id) {
            let ca = ServiceCa { generations_modified: self.index, ..ca.clone() };
            self.put(CaRow::Ca(id.clone(), ca));
        }
    }
}

impl EffectWriter<'_> {
    pub(crate) fn write_ca(&mut self, write: impl FnOnce(&mut CaWriter<'_>)) {
        let (state, effects) = (self.state.service_cas(), Vec::new());
        let mut writer = CaWriter { state, index: self.index, at: self.at, effects };
        write(&mut writer);
        self.extend(writer.effects.into_iter().map(|effect| match effect {
            CaEffect::Put(row) => Effect::put(Row::ServiceCa(*row)),
            CaEffect::Delete(key) => Effect::Delete(RowKey::ServiceCa(key)),
        }));
    }
}
