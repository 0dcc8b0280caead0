//! What jobs and operations work with: the state, the time, and the commit of changes.

use std::sync::Arc;
use std::time::Duration;

use conclave_api_core::audit::{Record, with_audit};
use conclave_api_core::commit::{CommitError, Sender, commit};
use conclave_api_core::leaderless::Leaderless;
use conclave_api_core::outage::Outage;
use conclave_api_core::ports::{ProposeError, RaftProposer};
use conclave_common::exit::{Exit, Failure};
use conclave_domain::model::command::Envelope;
use conclave_domain::model::outcome::Outcome;
use conclave_domain::model::records::RequestId;
use conclave_domain::types::time::Timestamp;
use conclave_raft::{Cadence, RaftHandle};
use conclave_storage::StateStore;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::time::Instant;

use crate::board::{Board, JobReport};
use crate::change::{Change, ChangeError};
use crate::clock::ClusterClock;
use crate::host::Host;
use crate::tenure::Tenure;

/// How long a change is tried.
const COMMIT_TIME_MAX: Duration = Duration::from_secs(10);
/// How long a committed change is awaited in this node's state. One that removes the node may never arrive.
const APPLY_TIME_MAX: Duration = Duration::from_secs(3);

/// The control plane of one node. Clones share it.
#[derive(Clone)]
pub struct Control {
    pub(crate) shared: Arc<Shared>,
    /// Set in the copy that a job receives.
    pub(crate) tenure: Option<Tenure>,
}

pub(crate) struct Shared {
    node_id: u64,
    raft: RaftHandle,
    state: StateStore,
    proposer: RaftProposer,
    clock: ClusterClock,
    pub(crate) host: Arc<dyn Host>,
    pub(crate) board: Board,
    pub(crate) cadence: Cadence,
}

impl Control {
    /// The control plane of a running member.
    pub fn new(raft: RaftHandle, state: StateStore, host: Arc<dyn Host>) -> Self {
        let shared = Shared {
            node_id: raft.status().node_id,
            proposer: RaftProposer::new(raft.clone()),
            clock: ClusterClock::new(raft.clone(), state.clone(), host.clone()),
            board: Board::default(),
            cadence: Cadence::start(),
            raft,
            state,
            host,
        };
        Self { shared: Arc::new(shared), tenure: None }
    }

    /// The ID of this node.
    pub fn node_id(&self) -> u64 {
        self.shared.node_id
    }

    /// The members, and the calls to them. Commands go through [`Self::commit`].
    pub fn raft(&self) -> &RaftHandle {
        &self.shared.raft
    }

    /// The replicated state.
    pub fn state(&self) -> &StateStore {
        &self.shared.state
    }

    /// The cluster's time, for each of its uses.
    pub fn clock(&self) -> &ClusterClock {
        &self.shared.clock
    }

    /// See [`ClusterClock::now`].
    pub fn now(&self) -> Timestamp {
        self.shared.clock.now()
    }

    /// The time since this process started, by which jobs measure their intervals.
    pub fn uptime(&self) -> Duration {
        self.shared.host.uptime()
    }

    /// Identifies this process in audit records.
    pub fn process_id(&self) -> u32 {
        self.shared.host.process_id()
    }

    /// A number for spreading work over time. It is 0 if the system has no randomness, which does no harm.
    pub fn jitter(&self) -> u16 {
        self.shared.host.random().map_or(0, |[high, low, ..]| u16::from_be_bytes([high, low]))
    }

    /// Waits until the state has every acknowledged write. Returns `false` if no leader confirms that, or if the
    /// calling job's scope has ended.
    pub async fn barrier(&self) -> bool {
        match &self.tenure {
            Some(tenure) => tenure.confirm(self.raft(), self.state()).await,
            None => self.raft().read_barrier().await.is_ok(),
        }
    }

    /// Fails where [`Self::commit`] would fail at once. Call it before preparations that wait for other members.
    pub fn refuse_if_leaderless(&self) -> Result<(), Failure> {
        Leaderless::without_contact(&self.shared.proposer, self.state())
            .map_or(Ok(()), |leaderless| Err(self.explain(&CommitError::Leaderless(leaderless))))
    }

    /// Commits a change, and returns its log index and outcome once this node has applied it.
    pub async fn commit(&self, change: impl Into<Change>) -> Result<(u64, Outcome), ChangeError> {
        let Change { command, actor, client_ip, at, records, group } = change.into();
        let (body, has_records) = if records.is_empty() {
            (command, true)
        } else {
            with_audit(self.state(), self.node_id(), &records, command)
        };
        let request_id = RequestId(self.shared.host.random()?);
        let at = at.unwrap_or_else(|| self.now());
        let envelope = Envelope { request_id, actor, at, client_ip, body };
        let (proposer, deadline) =
            (self.shared.proposer.in_group(group), Instant::now() + COMMIT_TIME_MAX);
        let committed = commit(&proposer, self.state(), &envelope, Sender::Node, deadline).await;
        let (index, reply) = committed.map_err(|error| self.explain(&error))?;
        let outcome = reply.map_err(ChangeError::Rejected)?;
        if !has_records {
            self.audit(&records).await;
        }
        self.raft().wait_applied(index, APPLY_TIME_MAX).await.ok();
        Ok((index, outcome))
    }

    fn explain(&self, error: &CommitError) -> Failure {
        to_failure(error, Outage::of(self.raft()))
    }

    /// Records what has no log entry. If that fails, client requests stop and `/health` says why.
    pub async fn audit(&self, records: &[Record]) {
        if let Err(error) = self.shared.host.spool(records).await {
            tracing::error!(%error, "audit.spool");
        }
    }

    /// Runs work that reads or writes the disk. If it panics, so does the caller.
    pub async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, Failure> + Send + 'static,
    ) -> Result<T, Failure> {
        // In a simulation, another thread would make the order of events unpredictable.
        if Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread {
            return work();
        }
        tokio::task::spawn_blocking(work).await.unwrap_or_else(|error| {
            match error.try_into_panic() {
                Ok(panic) => std::panic::resume_unwind(panic),
                Err(_) => Err(Failure::new(Exit::Unavailable, "this node is stopping")),
            }
        })
    }

    /// Transfers leadership to `target`, or to any voter, if this node leads and another can take it.
    pub async fn transfer_leadership(&self, target: Option<u64>, reason: &'static str) {
        let (raft, members) = (self.raft().clone(), self.raft().members());
        let mut others = members.members.values().filter(|member| member.id != self.node_id());
        if !raft.is_leader() || !others.any(|member| member.voter) {
            return;
        }
        // The transfer must continue when it ends the scope of the job that has asked for it.
        let transfer = tokio::spawn(async move {
            match raft.transfer_leader(target).await {
                Ok(leader) => tracing::info!(leader, reason, "leader.handed_over"),
                Err(error) => tracing::warn!(%error, target, reason, "leader.hand_over"),
            }
        });
        transfer.await.ok();
    }

    /// The condition of each job on this node, by name.
    pub fn jobs(&self) -> Vec<JobReport> {
        self.shared.board.reports()
    }

    /// Starts the next round of the jobs with the selected names at once, even during a pause.
    pub fn wake(&self, is_selected: impl Fn(&str) -> bool) {
        self.shared.board.wake(|slot| is_selected(slot.name()));
    }
}

fn to_failure(error: &CommitError, outage: Option<Outage>) -> Failure {
    match (error, outage) {
        (CommitError::Propose(ProposeError::NotAVoter), _) => {
            Failure::new(Exit::Refused, conclave_raft::ProposeError::Forbidden)
        }
        (CommitError::UnreadableReply(_), _) => Failure::new(Exit::Fault, error),
        (CommitError::Propose(ProposeError::OutcomeUnknown), Some(outage)) => {
            Failure::new(Exit::Unavailable, format!("{error}: {}", outage.reason()))
        }
        (_, Some(outage)) => Failure::new(Exit::Unavailable, outage.reason()),
        (_, None) => Failure::new(Exit::Unavailable, error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outage_does_not_hide_an_unknown_outcome() {
        let error = CommitError::from(ProposeError::OutcomeUnknown);
        let Failure { exit, message } = to_failure(&error, Some(Outage::Fenced));
        assert_eq!(exit, Exit::Unavailable);
        assert!(message.contains(&error.to_string()) && message.contains(Outage::Fenced.reason()));
    }
}
