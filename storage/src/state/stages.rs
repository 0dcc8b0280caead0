//! What consensus asks of the state about staged changes, so that it does not have to interpret commands.

use std::sync::Arc;

use conclave_domain::model::command::Command;
use conclave_domain::model::stage::StageId;
use conclave_domain::model::{command, feature_level};
use conclave_domain::stage::{self, Interference};
use conclave_domain::types::time::LogIndex;

use super::StateStore;
use super::staging::{Base, Preparation, Readiness};
use crate::engine::Durability;
use crate::error::StorageError;
use crate::failpoint::SeededBug;
use crate::util::background::at_low_priority;

/// Whether an encoded command is a part of a staged change or a batch of audit records. The sender of either waits for each
/// before it sends the next.
pub fn is_sent_in_turn(command: &[u8]) -> bool {
    command::codec::decode(command).is_ok_and(|envelope| {
        matches!(
            envelope.unwrapped().1,
            Command::Stage(_) | Command::ChainAudit { .. } | Command::ChainEdgeAudit { .. }
        )
    })
}

impl StateStore {
    /// Most staged changes that a member keeps prepared. Each takes memory in proportion to its size.
    pub const PREPARATIONS_MAX: usize = 4;

    /// Executes a staged change on a copy of the state, so that its commit takes little time. Blocks for long, while
    /// entries are still applied. A later call only catches up with these entries, unless one of them conflicts.
    ///
    /// # Errors
    /// [`StorageError::Corrupt`], [`StorageError::Database`].
    pub fn prepare_stage(&self, stage: [u8; 16]) -> Result<Readiness, StorageError> {
        let (stage, points) = (StageId(stage), self.fail_points());
        let preparation = {
            let mut writer = self.writer();
            if !writer.state.has_stage(stage) {
                return Ok(Readiness::Lost);
            }
            let all = &mut writer.preparations;
            let own = all
                .extract_if(.., |one| one.stage == stage)
                .next()
                .unwrap_or_else(|| Preparation::new(stage));
            all.insert(0, Arc::clone(&own));
            all.truncate(Self::PREPARATIONS_MAX);
            own
        };
        let readiness = at_low_priority(|| {
            preparation.advance(points, |prepare| {
                let version = self.current();
                let view = version.view();
                prepare(Base { state: view.state, journal: view.journal(), applied: view.applied })
            })
        })?;
        if points.has_bug(SeededBug::PreparedRowsWritten)
            && let Some(batch) = preparation.prepared_batch()
        {
            self.engine().write(&batch, Durability::Buffered)?;
        }
        Ok(readiness)
    }

    /// Whether a commit now would not have to prepare the change: it is prepared, or the last attempt has refused it.
    /// Catches up like [`Self::prepare_stage`], but does not start again.
    pub fn may_commit(&self, stage: [u8; 16]) -> bool {
        self.preparation(stage).is_some_and(|one| one.is_decided(self.fail_points()))
    }

    fn preparation(&self, stage: [u8; 16]) -> Option<Arc<Preparation>> {
        self.writer().preparations.iter().find(|one| one.stage.0 == stage).cloned()
    }

    /// Predicts how an encoded command would interfere with the preparation of a stage. Blocks as long as applying it.
    ///
    /// # Errors
    /// [`StorageError::Corrupt`], [`StorageError::Database`].
    pub fn interference(
        &self,
        stage: [u8; 16],
        command: &[u8],
    ) -> Result<Option<Interference>, StorageError> {
        let extent = self.preparation(stage).and_then(|one| one.extent());
        let (Some(extent), Ok(envelope)) = (extent, command::codec::decode(command)) else {
            return Ok(None);
        };
        let version = self.current();
        let view = version.view();
        extent.interference(view.state, &view.journal(), LogIndex(view.applied.0 + 1), &envelope)
    }

    /// Whether all members can keep several stages prepared.
    pub fn prepares_side_by_side(&self) -> bool {
        self.read(|view| view.state.feature_level()) >= feature_level::READ_SETS
    }

    /// Whether the newest version has a part of a stage.
    pub fn has_stage(&self, stage: [u8; 16]) -> bool {
        self.read(|view| view.state.has_stage(StageId(stage)))
    }

    /// The stage that an encoded command commits, if the newest version has a part of it.
    pub fn stage_committed_by(&self, command: &[u8]) -> Option<[u8; 16]> {
        self.read(|view| {
            // Most of the time there is no stage, and the command need not be decoded.
            view.state.staged_parts().next()?;
            let stage = stage::committed_by(&command::codec::decode(command).ok()?)?;
            view.state.has_stage(stage).then_some(stage.0)
        })
    }
}

#[cfg(test)]
mod tests {
    use conclave_domain::model::audit::AuditTexts;
    use conclave_domain::model::command::{Actor, Envelope};
    use conclave_domain::model::records::{Fingerprint, RequestId, Sealed};
    use conclave_domain::model::stage::{Part, StageCommand};
    use conclave_domain::types::time::Timestamp;

    use super::*;

    #[test]
    fn parts_and_audit_batches_are_sent_in_turn_but_values_are_not() {
        let part = StageCommand::Add(StageId([1; 16]), 0, Part(vec![2; 10]));
        let texts = AuditTexts::compressed(&["{}".to_owned()]);
        let (resource, value) = ("acme:variable:a".parse().unwrap(), Sealed(vec![3; 64]));
        for (body, expected) in [
            (Command::Stage(part), true),
            (Command::ChainAudit { node: 1, first: 1, lost: 0, texts }, true),
            (Command::SetSecret { resource, value, fingerprint: Fingerprint([0; 16]) }, false),
        ] {
            let (request_id, at, client_ip) = (RequestId([4; 16]), Timestamp(5), String::new());
            let envelope = Envelope { request_id, actor: Actor::Node, at, client_ip, body };
            assert_eq!(is_sent_in_turn(&command::codec::encode(&envelope)), expected);
        }
    }
}
