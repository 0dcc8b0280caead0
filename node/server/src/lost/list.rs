//! One member's list of the changes that one timeline may lack, and its file format.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use conclave_domain::apply::apply;
use conclave_domain::model::command::{Envelope, codec};
use conclave_domain::model::outcome;
use conclave_domain::model::records::RequestId;
use conclave_domain::stage;
use conclave_domain::state::State;
use conclave_domain::types::digest::{hex, unhex};
use conclave_domain::types::time::LogIndex;
use conclave_raft::timeline::LostEntries;
use conclave_storage::{StateStore, StorageError};
use serde::{Deserialize, Serialize};

use super::describe::{from_command, from_history};
use crate::admin::lost::LostChange;

const VERSION: u32 = 1;
/// Once a list has this many events, only revocations are added.
const EVENTS_MAX: usize = 100_000;

/// The changes that a member had after the last index that its timeline shares with the next one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostList {
    version: u32,
    common: u64,
    /// The end of the replaced log. Only a state of a later timeline has a higher index.
    last: u64,
    pub(super) omissions: BTreeSet<Omission>,
    /// The changes.
    pub changes: Vec<LostChange>,
}

/// Why a list may be incomplete.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Omission {
    HistoryExpired,
    LogPurged,
    Truncated,
}

impl LostList {
    /// Lists the changes of a state that is about to be replaced. Blocks while the disk is read.
    ///
    /// # Errors
    /// When the state or a command cannot be read.
    pub fn build(state: &StateStore, entries: &LostEntries) -> Result<Self, StorageError> {
        let (current, common, timeline) =
            (state.current(), entries.common, entries.timeline.number);
        let view = current.view();
        let (mut changes, mut omissions, mut events) = (Vec::new(), BTreeSet::new(), 0);
        if view.state.retention().is_some_and(|retention| retention.history_after.0 > common) {
            omissions.insert(Omission::HistoryExpired);
        }
        if entries.purged > common {
            omissions.insert(Omission::LogPurged);
        }
        let mut add = |change: LostChange| {
            if change.entry.events.is_empty() || change.entry.index <= common {
                return;
            }
            if events < EVENTS_MAX || change.is_revocation {
                events += change.entry.events.len();
                changes.push(change);
            } else {
                omissions.insert(Omission::Truncated);
            }
        };
        view.journal().history(LogIndex(common), |entry| {
            add(from_history(timeline, entry));
            Ok(ControlFlow::Continue(()))
        })?;
        for (index, command) in &entries.committed {
            let envelope = decode_command(*index, command)?;
            if was_accepted(view.state, envelope.request_id) != Some(false) {
                add(from_command(timeline, *index, &envelope, Vec::new()));
            }
        }
        let mut copy = view.state.clone();
        for (index, command) in &entries.undecided {
            let envelope = decode_command(*index, command)?;
            let staged = stage::committed_by(&envelope).map(|stage| stage::assemble(&copy, stage));
            let envelope = staged.and_then(Result::ok).map_or(envelope, |staged| staged.envelope);
            let (execution, _) = apply(&mut copy, &view.journal(), LogIndex(*index), &envelope)?;
            if !execution.events.is_empty() {
                let change = from_command(timeline, *index, &envelope, execution.events);
                add(LostChange { is_committed: false, ..change });
            }
        }
        let last = entries.undecided.last().map_or(entries.applied, |(index, _)| *index);
        Ok(Self { version: VERSION, common, last, omissions, changes })
    }

    /// Removes the changes that the new timeline has inherited, or that a client has repeated there. Does nothing
    /// until the state has been replaced. Blocks while the disk is read.
    ///
    /// # Errors
    /// When the state cannot be read.
    pub fn remove_kept(&mut self, state: &StateStore) -> Result<(), StorageError> {
        let current = state.current();
        let view = current.view();
        if view.applied.0 <= self.last || self.changes.is_empty() {
            return Ok(());
        }
        let mut lacking: BTreeSet<_> =
            self.changes.iter().map(|change| change.entry.request_id.clone()).collect();
        lacking.retain(|id| {
            unhex(id).and_then(|id| was_accepted(view.state, RequestId(id))) != Some(true)
        });
        view.journal().history(LogIndex(self.common), |entry| {
            lacking.remove(&hex(&entry.request_id.0));
            Ok(ControlFlow::Continue(()))
        })?;
        self.changes.retain(|change| lacking.contains(&change.entry.request_id));
        Ok(())
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, String> {
        #[derive(Deserialize)]
        struct Head {
            version: u32,
        }
        let bytes = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes);
        let damaged = |error| format!("the list is damaged: {error}; restore or remove the file");
        match serde_json::from_slice::<Head>(bytes).map_err(damaged)?.version {
            VERSION => serde_json::from_slice(bytes).map_err(damaged),
            version => Err(format!(
                "the list has the unsupported format version {version}; upgrade Conclave"
            )),
        }
    }
}

fn decode_command(index: u64, command: &[u8]) -> Result<Envelope, StorageError> {
    codec::decode(command)
        .map_err(|error| StorageError::UnreadableCommand { index, detail: error.to_string() })
}

/// `None` if the request is unknown, or too old to have a stored reply.
fn was_accepted(state: &State, request: RequestId) -> Option<bool> {
    Some(outcome::codec::decode(&state.stored_reply(&request)?.reply).ok()?.is_ok())
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use conclave_domain::model::command::{Actor, Command};
    use conclave_domain::model::feature_level::NEWEST;
    use conclave_domain::model::lease::{LeaseCommand, LeaseId};
    use conclave_domain::model::records::{Sealed, WrappedKeyring};
    use conclave_domain::types::time::Timestamp;
    use conclave_raft::timeline::TimelineId;
    use conclave_storage::{CommittedEntry, Datadir, EntryKind, FailPoints};
    use tempfile::TempDir;

    use super::*;

    fn command(request: u8, body: Command) -> Bytes {
        let (request_id, client_ip) = (RequestId([request; 16]), String::new());
        codec::encode(&Envelope {
            request_id,
            actor: Actor::Node,
            at: Timestamp(0),
            client_ip,
            body,
        })
        .into()
    }

    /// Accepted only if it installs the next generation.
    fn rotation(request: u8, generation: u32) -> Bytes {
        let keyring = WrappedKeyring { generation, wrapped: Sealed(vec![1; 64]) };
        command(request, Command::InstallKeyring { keyring })
    }

    fn state_after(commands: &[Bytes]) -> (StateStore, TempDir) {
        let dir = tempfile::tempdir().unwrap();
        let data = Datadir::open(&dir.path().join("data"), FailPoints::new()).unwrap();
        let state = StateStore::open(&data).unwrap();
        let founding = command(0, Command::RaiseLevel { level: NEWEST });
        for (index, command) in (0..).zip([&founding].into_iter().chain(commands)) {
            let kind = EntryKind::Command(command.clone());
            state.apply(&[CommittedEntry { index, log_id: Bytes::new(), kind }]).unwrap();
        }
        (state, dir)
    }

    #[test]
    fn list_has_exactly_the_accepted_changes_that_were_neither_inherited_nor_repeated() {
        let revoke = LeaseCommand::Revoke(vec![LeaseId([7; 16])]);
        let revoke = command(5, Command::Lease { now: Timestamp(0), command: revoke });
        let log = [rotation(1, 1), rotation(2, 2), rotation(3, 3), rotation(4, 4), revoke];
        let old = state_after(&log);
        let entries = LostEntries {
            timeline: TimelineId::default(),
            common: 1,
            applied: 5,
            purged: 2,
            committed: (1..).zip(log).skip(2).collect(),
            undecided: vec![(6, rotation(6, 99)), (7, rotation(7, 5))],
        };
        let mut list = LostList::build(&old.0, &entries).unwrap();
        list.remove_kept(&old.0).unwrap();
        assert_eq!(list.changes.len(), 5, "the replaced state proves nothing");
        assert_eq!(list.omissions, [Omission::LogPurged].into());

        // Request 2 is inherited. Requests 3 and 4 are repeated, but only 4 is accepted.
        let log = [(1, 1), (2, 2), (10, 3), (3, 3), (4, 4), (11, 5), (12, 6), (13, 7)];
        let new = state_after(&log.map(|(request, generation)| rotation(request, generation)));
        list.remove_kept(&new.0).unwrap();
        let left = list
            .changes
            .iter()
            .map(|change| (change.entry.index, change.is_committed, change.is_revocation));
        assert_eq!(
            left.collect::<Vec<_>>(),
            [(3, true, false), (5, true, true), (7, false, false)]
        );
    }

    #[test]
    fn first_format_is_read_and_damaged_or_newer_lists_are_refused() {
        let text = r#"{"version":1,"common":4,"last":5,"omissions":["truncated"],"changes":[{"index":5,"at":"",
            "role":null,"client_ip":"","request_id":"","events":[{"event":"member-removed","node":2}],
            "timeline":1,"is_committed":true,"is_revocation":true}]}"#;
        let list = LostList::decode(format!("\u{feff}{text}\r\n").as_bytes()).unwrap();
        assert_eq!(list.changes[0].entry.events[0].fields["node"], 2);
        for invalid in ["", "{}", &text[..70], &text.replacen(":1,", ":2,", 1)] {
            assert!(LostList::decode(invalid.as_bytes()).is_err(), "{invalid}");
        }
    }
}
