//! Proposals: forwarded to the leader, and batched there into groups.
//!
//! A proposal may be made on any member; the others forward it to the leader, at most [`HOPS_MAX`] times. The
//! leader sends a single proposal at once. While a group is in flight, further proposals
//! wait and form the next group: one append, one sync and one message to each peer for all of them (group
//! commit; Gray and Reuter 1993, section 10.3.7).
//!
//! A proposal with a [`Premise`] carries its own read barrier. The leader checks the premise against everything that it has
//! committed, and appends the command in the same term. The commit then proves that it was still the leader.

use std::sync::{Arc, PoisonError, Weak};
use std::time::Duration;

use bytes::Bytes;
use conclave_storage::Premise;
use futures::StreamExt;
use futures::stream::BoxStream;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, Fatal};
use openraft::raft::{WriteOption, WriteResult};
use openraft::{ReadPolicy, ServerState};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use super::pacer::Pacer;
use super::proposal_group::ProposalGroup;
use crate::adapter::Engine;
use crate::engine::clock::to_real_time;
use crate::engine::runtime::run_blocking;
use crate::engine::types::{EngineLeaderId, Opaque, TypeConfig, to_log_index};
use crate::error::ProposeError;
use crate::node::RaftNode;
use crate::node::reservation::Admission;
use crate::node::waiting::{CommittedCommand, PendingProposal, ProposalOutcome, WaitingList};
use crate::transport::Priority;
use crate::transport::service::SERVICE_FORWARD_IF;
use crate::wire::latest::{Refusal, Request, Response};
use crate::wire::{APPEND_BYTES_TARGET, COMMAND_BYTES_MAX, transfer_time_max};

/// How often a proposal is forwarded before it fails with "no leader".
pub(crate) const HOPS_MAX: u8 = 2;
/// Minimum number of bytes that a proposal counts as in flight.
const PROPOSAL_BYTES_MIN: usize = 512;
/// How long a group in flight holds back the next one. A group costs as much as ten proposals, so
/// few large ones are best; with slow disks or distant peers several are in flight.
const GROUP_SLOT_MAX: Duration = Duration::from_millis(10);
/// Under load a group starts when it has this many proposals ...
const GROUP_PROPOSALS: usize = 64;
/// ... or this long after the last one. This is the latency that load may add to a write.
const GROUP_INTERVAL: Duration = Duration::from_millis(4);
/// How long proposals may still be answered after this node has lost leadership.
const LATE_REPLY_MAX: Duration = Duration::from_millis(500);
/// Commands up to this length are checked inline; longer ones on a blocking thread.
const CHECK_INLINE_BYTES_MAX: usize = 64 * 1024;

/// Sends group after group to the engine until the node stops.
pub(crate) async fn run(node: Weak<RaftNode>, proposals: Arc<WaitingList<PendingProposal>>) {
    let slots = Arc::new(Semaphore::new(1));
    let mut pacer = Pacer::new(GROUP_PROPOSALS, GROUP_INTERVAL);
    loop {
        let Ok(slot) = Arc::clone(&slots).acquire_owned().await else { return };
        pacer.next_group(&proposals).await;
        let Some(node) = node.upgrade() else { return };
        let Some(raft) = node.raft() else { return drop(proposals.take_all()) };
        let entries_max = usize::try_from(node.config.entries_per_append).unwrap_or(usize::MAX);
        let mut group = proposals
            .take(|waiting| group_len(waiting.iter().map(|one| one.command.len()), entries_max));
        // Skip proposals whose caller has given up.
        group.retain(|one| !one.outcome.is_closed());
        let leader = group.iter().filter_map(|one| one.leader).min();
        let option = leader.map_or_else(WriteOption::default, WriteOption::expect_leader);
        let (commands, waiting): (Vec<_>, Vec<_>) =
            group.into_iter().map(|one| (Opaque(one.command), one.outcome)).unzip();
        if commands.is_empty() {
            continue;
        }
        node.throttle(commands.iter().map(|command| command.0.len()).sum()).await;
        // If the engine has stopped, dropping `waiting` reports the results as unknown.
        if let Ok(outcomes) = raft.client_write_many(commands, option).await {
            let round_trip =
                *node.majority_round_trip.lock().unwrap_or_else(PoisonError::into_inner);
            let slot_time = slot_time(round_trip);
            tokio::spawn(deliver_outcomes(raft.clone(), outcomes, waiting, slot, slot_time));
        }
    }
}

/// How long a group holds back the next one. Waiting for its callers is useless if they cannot be back in time.
fn slot_time(majority_round_trip: Duration) -> Duration {
    if majority_round_trip < GROUP_SLOT_MAX { GROUP_SLOT_MAX } else { GROUP_INTERVAL }
}

/// The number of proposals in the next group: up to `entries_max` and the size of one append, but
/// at least one.
fn group_len(sizes: impl Iterator<Item = usize>, entries_max: usize) -> usize {
    let mut bytes = 0_usize;
    let group = sizes.take(entries_max.max(1)).take_while(|size| {
        let is_first = bytes == 0;
        bytes = bytes.saturating_add((*size).max(1));
        is_first || bytes <= APPEND_BYTES_TARGET
    });
    group.count()
}

/// Sends the results to the callers of a group. When this node loses leadership, the channels of the rest are
/// dropped, which means "unknown".
async fn deliver_outcomes(
    raft: Engine,
    mut outcomes: BoxStream<'static, Result<WriteResult<TypeConfig>, Fatal<TypeConfig>>>,
    group: Vec<oneshot::Sender<ProposalOutcome>>,
    slot: OwnedSemaphorePermit,
    slot_time: Duration,
) {
    let deposed = leadership_lost(&raft);
    tokio::pin!(deposed);
    let slot_timeout = tokio::time::sleep(slot_time);
    tokio::pin!(slot_timeout);
    let mut slot = Some(slot);
    let mut group = group.into_iter();
    loop {
        let outcome = tokio::select! {
            biased;
            outcome = outcomes.next() => outcome,
            () = &mut slot_timeout, if slot.is_some() => {
                slot = None;
                continue;
            }
            () = &mut deposed => return,
        };
        // A group is committed and applied as a whole, so the first result frees its slot.
        slot = None;
        let (Some(Ok(result)), Some(waiting)) = (outcome, group.next()) else { return };
        // The caller may have given up.
        drop(waiting.send(to_outcome(result)));
    }
}

/// Returns some time after this node has lost leadership, when its pending proposals will not be answered any
/// more.
async fn leadership_lost(raft: &Engine) {
    let mut metrics = raft.server_metrics();
    let mut led = false;
    loop {
        let leads = metrics.borrow_and_update().state == ServerState::Leader;
        if led && !leads {
            break;
        }
        led |= leads;
        if metrics.changed().await.is_err() {
            break;
        }
    }
    tokio::time::sleep(LATE_REPLY_MAX).await;
}

fn to_outcome(result: WriteResult<TypeConfig>) -> ProposalOutcome {
    match result {
        Ok(response) => ProposalOutcome::Committed(CommittedCommand {
            index: to_log_index(response.log_id.index),
            reply: response.response.0.to_vec(),
        }),
        Err(ClientWriteError::ForwardToLeader(forward)) => {
            ProposalOutcome::NotLeader(forward.leader_id)
        }
        Err(
            ClientWriteError::LogEntryDiscarded(_)
            | ClientWriteError::ChangeMembershipError(_)
            | ClientWriteError::PreconditionFailed(_),
        ) => ProposalOutcome::Unknown,
    }
}

impl RaftNode {
    pub(crate) async fn propose(
        &self,
        command: Bytes,
        premise: Option<Premise>,
        hops: u8,
        group: Option<&ProposalGroup>,
    ) -> Result<CommittedCommand, ProposeError> {
        if let Some(failure) = self.failure() {
            return Err(ProposeError::Storage(failure));
        }
        self.raft().ok_or(ProposeError::Closed)?;
        let found = command.len();
        if found > COMMAND_BYTES_MAX {
            return Err(ProposeError::TooLarge { found, most: COMMAND_BYTES_MAX });
        }
        let most = self.config.bytes_in_flight;
        let permits = u32::try_from(found.max(PROPOSAL_BYTES_MIN)).unwrap_or(u32::MAX);
        let Ok(_permit) = Arc::clone(&self.budget).try_acquire_many_owned(permits) else {
            let in_flight = most - self.budget.available_permits();
            return Err(ProposeError::Overloaded { in_flight, most });
        };
        self.validate_command(&command).await?;
        let timeline = self.fence.current().ok_or(ProposeError::NoLeader { leader: None })?;
        let committed = match self.leader() {
            Some(id) if id != self.config.node_id => self.forward(id, command, premise, hops).await,
            Some(_) | None => self.propose_locally(command, premise, hops, group).await,
        }?;
        if self.fence.accepts(timeline) { Ok(committed) } else { Err(ProposeError::Unknown) }
    }

    /// Refuses a command that cannot be decoded: once in the log, it would affect every member.
    async fn validate_command(&self, command: &Bytes) -> Result<(), ProposeError> {
        let checked = if command.len() <= CHECK_INLINE_BYTES_MAX {
            (self.check_command)(command)
        } else {
            let (check, command) = (Arc::clone(&self.check_command), command.clone());
            run_blocking(move || check(&command)).await.map_err(|_| ProposeError::Closed)?
        };
        checked.map_err(ProposeError::Unreadable)
    }

    async fn propose_locally(
        &self,
        command: Bytes,
        premise: Option<Premise>,
        hops: u8,
        group: Option<&ProposalGroup>,
    ) -> Result<CommittedCommand, ProposeError> {
        if self.is_disk_full() {
            return Err(ProposeError::DiskFull);
        }
        self.wait_for_lagging_voters(&command).await;
        self.check_site_lease(&command)?;
        let _admission = self.admit(&command).await?;
        let leader = match premise {
            // Boxed, or every proposal would carry room for it.
            Some(premise) => Some(Box::pin(self.check_premise(&command, premise)).await?),
            None => None,
        };
        let mut outcome = self.propose_in_group(&command, leader, group).await?;
        if matches!(outcome, ProposalOutcome::NotLeader(None)) && self.is_leader() {
            self.wait_majority_ack().await;
            outcome = self.propose_in_group(&command, leader, group).await?;
        }
        match outcome {
            ProposalOutcome::Committed(committed) => self
                .check_site_lease(&command)
                .map(|()| committed)
                .map_err(|_| ProposeError::Unknown),
            // During a leadership transfer the engine names the target, which is not the leader yet.
            ProposalOutcome::NotLeader(Some(id))
                if id != self.config.node_id && self.leader() == Some(id) =>
            {
                self.forward(id, command, premise, hops).await
            }
            ProposalOutcome::NotLeader(leader) => Err(ProposeError::NoLeader { leader }),
            ProposalOutcome::Unknown => Err(ProposeError::Unknown),
        }
    }

    /// Returns the leadership under which the premise holds. If that cannot be established, the proposer takes a barrier.
    async fn check_premise(
        &self,
        command: &Bytes,
        premise: Premise,
    ) -> Result<EngineLeaderId, ProposeError> {
        let raft = self.raft().ok_or(ProposeError::Closed)?;
        if !self.is_leader() {
            return Err(ProposeError::NoLeader { leader: self.leader() });
        }
        let check = async {
            // The lease only keeps the engine from starting a round of its own.
            let (read_id, _) = raft.get_read_log_id(ReadPolicy::LeaseRead).await.ok()?;
            let (index, mut applied) = (to_log_index(read_id.index()), self.applied.subscribe());
            applied.wait_for(|applied| *applied >= index).await.map(drop).ok()?;
            let (state, command) = (self.state.clone(), command.clone());
            let holds = run_blocking(move || state.meets(premise, &command)).await.ok()?;
            holds.then_some(read_id.log_id().leader_id)
        };
        let leader = tokio::time::timeout(self.config.read_timeout, check).await;
        leader.ok().flatten().ok_or(ProposeError::Deferred)
    }

    async fn admit(&self, command: &Bytes) -> Result<Option<Admission>, ProposeError> {
        match self.reservations.admit(&self.state, command).await {
            Err(_) if !self.defers_commands() => Ok(None),
            admission => admission.map(Some),
        }
    }

    /// Proposes with the given group, or else the next one. The clone of the command is cheap and allows a retry.
    async fn propose_in_group(
        &self,
        command: &Bytes,
        leader: Option<EngineLeaderId>,
        group: Option<&ProposalGroup>,
    ) -> Result<ProposalOutcome, ProposeError> {
        let (outcome, answer) = oneshot::channel();
        let waiting = group.map_or(&*self.proposals, |group| &group.0);
        waiting.push(PendingProposal { command: command.clone(), leader, outcome });
        match tokio::time::timeout(self.config.propose_timeout, answer).await {
            Ok(outcome) => Ok(outcome.unwrap_or(ProposalOutcome::Unknown)),
            Err(_) => Err(ProposeError::Unknown),
        }
    }

    /// Waits briefly until a majority has acknowledged this node as leader, or it is no longer the
    /// leader. Until then the engine refuses proposals, for example during a new leader's first
    /// round of heartbeats.
    async fn wait_majority_ack(&self) {
        let Some(raft) = self.raft() else { return };
        let mut metrics = raft.metrics();
        let lease = self.config.election_max;
        let followed = async {
            loop {
                {
                    let now = metrics.borrow_and_update();
                    let since = now.last_quorum_acked.map(|at| openraft::Instant::elapsed(&*at));
                    if now.state != ServerState::Leader || since.is_some_and(|time| time < lease) {
                        return;
                    }
                }
                if metrics.changed().await.is_err() {
                    return;
                }
            }
        };
        // After a timeout the engine refuses the proposal.
        drop(tokio::time::timeout(to_real_time(lease), followed).await);
    }

    async fn forward(
        &self,
        to: u64,
        command: Bytes,
        premise: Option<Premise>,
        hops: u8,
    ) -> Result<CommittedCommand, ProposeError> {
        let no_leader = ProposeError::NoLeader { leader: Some(to) };
        let Some(hops_left) = hops.checked_sub(1) else { return Err(no_leader) };
        let Ok(peer) = self.peer(to) else { return Err(no_leader) };
        let within = self.config.propose_timeout + transfer_time_max(command.len());
        let request = match premise {
            Some(premise) => Request::Service {
                kind: SERVICE_FORWARD_IF,
                body: premise.encode_with(&command).into(),
            },
            None => Request::Forward { hops_left, command },
        };
        let call = self.call_peer(&peer, Priority::Normal, &request, within);
        let answer = tokio::select! {
            biased;
            answer = call => answer,
            // It may have been sent, but that leader will not answer any more.
            () = self.wait_leader_change(to) => return Err(ProposeError::Unknown),
        };
        match answer {
            Ok(Response::Committed { index, reply }) => {
                Ok(CommittedCommand { index, reply: reply.to_vec() })
            }
            Ok(Response::Refused { refusal, .. }) => Err(match refusal {
                Refusal::Overloaded => {
                    let most = self.config.bytes_in_flight;
                    ProposeError::Overloaded { in_flight: most, most }
                }
                Refusal::TooLarge => ProposeError::TooLarge { found: 0, most: COMMAND_BYTES_MAX },
                Refusal::Unknown => ProposeError::Unknown,
                Refusal::WritesSuspended => ProposeError::WritesSuspended,
                Refusal::Deferred => ProposeError::Deferred,
                Refusal::Forbidden => ProposeError::Forbidden,
                Refusal::NoLeader | Refusal::Stopped | Refusal::NoService | Refusal::Failed => {
                    ProposeError::NoLeader { leader: None }
                }
            }),
            Err(error) if error.was_not_sent() => Err(no_leader),
            Ok(_) | Err(_) => Err(ProposeError::Unknown),
        }
    }

    /// Handles a proposal that another member has forwarded.
    pub(crate) async fn handle_forwarded(
        &self,
        hops_left: u8,
        command: Bytes,
        premise: Option<Premise>,
    ) -> Response {
        match self.propose(command, premise, hops_left.min(HOPS_MAX), None).await {
            Ok(CommittedCommand { index, reply }) => {
                Response::Committed { index, reply: reply.into() }
            }
            Err(error) => {
                let refusal = match &error {
                    ProposeError::NoLeader { .. } => Refusal::NoLeader,
                    // The protocol has no code for a full disk.
                    ProposeError::Overloaded { .. } | ProposeError::DiskFull => Refusal::Overloaded,
                    // The protocol has no code for the latter; peers do not retry `TooLarge` either.
                    ProposeError::TooLarge { .. } | ProposeError::Unreadable(_) => {
                        Refusal::TooLarge
                    }
                    ProposeError::Deferred => Refusal::Deferred,
                    ProposeError::Forbidden => Refusal::Forbidden,
                    ProposeError::Unknown => Refusal::Unknown,
                    ProposeError::WritesSuspended => Refusal::WritesSuspended,
                    ProposeError::Storage(_) | ProposeError::Closed => Refusal::Stopped,
                };
                Response::refused(refusal, &error.to_string())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn group_is_limited_to_one_append() {
        let len = |sizes: &[usize], most| group_len(sizes.iter().copied(), most);
        assert_eq!(len(&[], 10), 0);
        assert_eq!(len(&[1, 1, 1], 2), 2);
        assert_eq!(len(&[1, 1, 1], 0), 1, "always at least one");
        assert_eq!(len(&[APPEND_BYTES_TARGET + 1, 1], 10), 1, "the first one fits, however large");
        assert_eq!(len(&[APPEND_BYTES_TARGET - 1, 1, 1], 10), 2);
        assert_eq!(len(&[0; 5], 10), 5);
    }
}
