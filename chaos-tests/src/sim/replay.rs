//! Applies the recorded log to a new store, and compares the clients' replies and the members' states with it (R1, R2).
//!
//! That store takes one entry at a time, and never restarts, installs a snapshot or prepares a staged change. It
//! therefore also reveals a mistake in these steps that all members have made in the same way.

use std::collections::BTreeMap;
use std::error::Error;
use std::path::Path;
use std::sync::Arc;

use conclave_domain::model::command::{Envelope, codec};
use conclave_domain::model::effect::Row;
use conclave_domain::model::outcome;
use conclave_domain::model::records::RequestId;
use conclave_raft::apply_committed;
use conclave_storage::disk::sim::SimDisk;
use conclave_storage::{
    CommittedEntry, Datadir, EntryKind, FailPoints, LogRecord, LogStore, StateStore, StorageError,
};

use super::client::{SimulationState, completes_request};
use super::findings::{Findings, HARNESS};
use super::machine::{ROOT, RunningNode};
use super::recording::Recording;

const REPLAY: &str = "R1 sequential replay";
const RETRY: &str = "R2 retries";

/// Does nothing after another violation, of which any difference would be a consequence.
pub(super) fn check(simulation: &SimulationState) {
    let is_valid = simulation.findings.violations.borrow().is_empty();
    if is_valid && let Err(error) = replay(simulation) {
        simulation.findings.report(HARNESS, format!("cannot replay the log: {error}"));
    }
}

fn replay(simulation: &SimulationState) -> Result<(), Box<dyn Error>> {
    let (recording, machines) = (&simulation.recording, simulation.machines.borrow());
    let running = machines.iter().filter_map(|machine| machine.running.as_ref());
    let mut members: Vec<_> = running.filter(|node| Recording::covers(&node.handle)).collect();
    for node in &members {
        recording.catch_up(&node.handle, &node.log, &node.state);
    }
    let mut replies = BTreeMap::new();
    for (envelope, committed) in recording.replies.take() {
        let index = committed.index;
        if replies.insert(index, (envelope, committed.reply)).is_some() {
            simulation.findings.report(REPLAY, format!("entry {index} was acknowledged twice"));
        }
    }
    let entries = recording.entries.take();
    let mut reference = Reference::new(&simulation.findings)?;
    for record in &entries {
        reference.log.append(std::slice::from_ref(record))?;
        match replies.remove(&record.index) {
            Some((envelope, reply)) => reference.apply_acknowledged(record, &envelope, &reply)?,
            None => reference.apply(record)?,
        }
        for member in members.extract_if(.., |node| node.state.applied_index() == record.index) {
            reference.compare(member)?;
        }
    }
    if !replies.is_empty() || members.iter().any(|node| node.state.applied_index() > 0) {
        return Err(format!("the entries after {} were not recorded", entries.len()).into());
    }
    Ok(())
}

struct Reference<'a> {
    log: LogStore,
    state: StateStore,
    /// The replies to the requests that are known to have taken effect.
    accepted: BTreeMap<RequestId, Vec<u8>>,
    findings: &'a Findings,
}

impl<'a> Reference<'a> {
    fn new(findings: &'a Findings) -> Result<Self, StorageError> {
        let disk = Arc::new(SimDisk::new(0));
        let datadir = Datadir::on_disk(disk, Path::new(ROOT), FailPoints::new())?;
        let (log, _) = LogStore::open(&datadir)?;
        Ok(Self { log, state: StateStore::open(&datadir)?, accepted: BTreeMap::new(), findings })
    }

    fn apply(&self, record: &LogRecord) -> Result<(), StorageError> {
        self.log.save_committed(&record.log_id)?;
        apply_committed(&self.log, &self.state)
    }

    /// Applies the command that the client has sent, so the states differ if the log has another one at that index.
    fn apply_acknowledged(
        &mut self,
        record: &LogRecord,
        envelope: &Envelope,
        reply: &[u8],
    ) -> Result<(), Box<dyn Error>> {
        let (index, request) = (record.index, envelope.request_id);
        let original = self.accepted.get(&request).cloned().or_else(|| {
            self.state.read(|view| Some(view.state.stored_reply(&request)?.reply.clone()))
        });
        let retried = original.map(|original| (original, lasting_rows(&self.state)));
        let kind = EntryKind::Command(codec::encode(envelope).into());
        let entry = CommittedEntry { index, log_id: record.log_id.clone(), kind };
        let expected = outcome::codec::decode(&self.state.apply(&[entry])?.concat())?;
        let actual = outcome::codec::decode(reply)?;
        self.findings.count("R1 replies compared", true);
        if actual != expected {
            let detail = format!("entry {index}: expected {expected:?}, got {actual:?}");
            self.findings.report(REPLAY, detail);
        }
        if let Some((original, rows)) = retried {
            self.findings.count("R2 retries compared", true);
            let original = outcome::codec::decode(&original)?;
            if actual != original {
                let detail = format!("entry {index}: expected {original:?}, got {actual:?}");
                self.findings.report(RETRY, detail);
            }
            if rows != lasting_rows(&self.state) || !self.state.history(index, 1)?.is_empty() {
                self.findings.report(RETRY, format!("entry {index} had a second effect"));
            }
        } else if actual.is_ok() && completes_request(&envelope.body) {
            self.accepted.insert(request, reply.to_vec());
        }
        Ok(())
    }

    /// The hash covers the disk. Memory is compared too, because the commit of a stage replaces it separately.
    fn compare(&self, member: &RunningNode) -> Result<(), StorageError> {
        self.findings.count("R1 states compared", true);
        let [expected, actual] = [&self.state, &member.state].map(lasting_rows);
        let difference = if expected != actual {
            let missing = expected.iter().find(|row| !actual.contains(row));
            let unexpected = actual.iter().find(|row| !expected.contains(row));
            format!("missing {missing:?}, unexpected {unexpected:?}")
        } else if self.state.state_hash()? != member.state.state_hash()? {
            "its state hash differs".to_owned()
        } else {
            return Ok(());
        };
        let (id, index) = (member.handle.status().node_id, self.state.applied_index());
        self.findings.report(REPLAY, format!("node {id} at entry {index}: {difference}"));
        Ok(())
    }
}

/// Leaves out the parts of stages, which even a repeated commit removes.
fn lasting_rows(store: &StateStore) -> Vec<Row> {
    let mut rows = store.read(|view| view.state.rows());
    rows.retain(|row| !matches!(row, Row::StagedPart(..)));
    rows
}
