//! Tells which later writes leave a prepared change valid.
//!
//! Only the writes of everyday traffic qualify: values, leases, tokens, certificates and audit records. Each row
//! declares its [`Conflicts`].
#![expect(clippy::wildcard_enum_match_arm, reason = "few rows refer to other records")]

use std::collections::BTreeSet;

use crate::journal::Archive;
use crate::journal::rows::key_of;
use crate::model::command::Command;
use crate::model::declare::rows::{Conflicts, Memory};
use crate::model::effect::{Effect, Row, RowKey};
use crate::model::event::Event;
use crate::model::journal::JournalCommand;
use crate::model::kv::KvPath;
use crate::state::State;
use crate::types::id::{Id, ResourceId, ResourceKind};

/// The part of everyday traffic that a change has read or written.
#[derive(Debug, Default)]
pub(super) struct Footprint {
    /// The records whose values, leases and tokens it depends on.
    records: BTreeSet<Id>,
    /// The KV paths whose versions and keys it depends on.
    paths: BTreeSet<KvPath>,
    /// The deleted policies, below which it has looked for paths.
    branches: BTreeSet<ResourceId>,
    /// The leases and tokens that it writes.
    keys: BTreeSet<RowKey>,
    uses_kv: bool,
    deletes_account: bool,
}

impl Footprint {
    /// `effects` have changed `before` into `after`.
    pub(super) fn of<A: Archive>(
        [before, after]: [&State; 2],
        archive: &A,
        command: &Command,
        effects: &[Effect],
    ) -> Result<Self, A::Error> {
        let mut footprint = Self {
            uses_kv: before.uses_kv() || after.uses_kv(),
            deletes_account: matches!(command, Command::DeleteAccount { .. }),
            ..Self::default()
        };
        for effect in effects {
            match effect {
                Effect::Delete(RowKey::Role(id) | RowKey::Resource(id)) => {
                    footprint.add_deleted(id);
                }
                Effect::Delete(RowKey::Permission(_) | RowKey::Membership(_)) => {}
                Effect::Put(row) if matches!(**row, Row::Permission(..) | Row::Membership(..)) => {}
                _ => footprint.add(effect.key()),
            }
        }
        // A value that equals the current one has no effect.
        for change in command.planned_changes() {
            if let Event::SecretVersionAdded { resource, version, .. } = change {
                footprint.add(RowKey::SecretVersion(resource.clone(), *version));
            }
        }
        // An undo leaves alone what has been replaced, without writing it.
        if let Command::Journal(JournalCommand::Undo(entry)) = command {
            let (attached, trash) = (archive.delta(*entry)?.attached, archive.trash(*entry)?);
            for key in attached.iter().map(key_of).chain(trash.iter().map(Row::key)) {
                footprint.add(key);
            }
        }
        Ok(footprint)
    }

    fn add_deleted(&mut self, id: &Id) {
        self.records.insert(id.clone());
        if self.uses_kv && id.kind() == ResourceKind::Policy {
            self.branches.insert(id.clone());
        }
    }

    fn add(&mut self, key: RowKey) {
        match (&key, key.conflicts()) {
            (_, Conflicts::Value(id)) => {
                self.paths.extend(self.path_of(id));
                self.records.insert(id.clone());
            }
            (RowKey::Credential(role), _) => {
                self.records.insert(role.clone());
            }
            (RowKey::KvTrash(path), _) | (_, Conflicts::Path(path)) => {
                // An undo can look at a path even if no mount is left.
                self.uses_kv = true;
                self.paths.insert(path.clone());
            }
            (_, Conflicts::SameRow) => {
                self.keys.insert(key);
            }
            (_, Conflicts::All | Conflicts::Never | Conflicts::AccountDeletion) => {}
        }
    }

    /// Whether the change has the same result before and after this write.
    pub(super) fn commutes_with(&self, effect: &Effect) -> bool {
        if let Effect::Put(row) = effect {
            let ids = match &**row {
                Row::Lease(_, lease) => [Some(&lease.variable), Some(&lease.holder)],
                Row::PeriodicToken(_, role) => [Some(role), None],
                _ => [None, None],
            };
            if ids.into_iter().flatten().any(|id| self.records.contains(id)) {
                return false;
            }
        }
        let key = effect.key();
        match key.conflicts() {
            Conflicts::All => false,
            Conflicts::Never => true,
            Conflicts::Value(id) => {
                !self.records.contains(id)
                    && self.path_of(id).is_none_or(|path| !self.has_path(&path))
            }
            Conflicts::Path(path) => !self.has_path(path),
            Conflicts::SameRow => !self.keys.contains(&key),
            Conflicts::AccountDeletion => !self.deletes_account,
        }
    }

    fn path_of(&self, variable: &ResourceId) -> Option<KvPath> {
        self.uses_kv.then(|| KvPath::of(variable))?.map(|(path, _)| path)
    }

    fn has_path(&self, path: &KvPath) -> bool {
        self.paths.contains(path)
            || !self.branches.is_empty()
                && path.folder().policies_from_here().any(|policy| self.branches.contains(&policy))
    }
}

/// An effect that a prepared change follows in the same way, but that lacks the bytes that are stored only on disk.
pub fn without_payload(effect: &Effect) -> Effect {
    let Effect::Put(row) = effect else { return effect.clone() };
    if row.memory() == Memory::No { Effect::Delete(row.key()) } else { effect.clone() }
}
