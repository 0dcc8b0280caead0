//! Starts an election early when the leader's process has ended.
//!
//! Silence alone does not tell a dead leader from a busy one, so election timeouts must be long. But a
//! machine whose process has ended refuses packets to its port. A standby that misses a heartbeat after
//! such a refusal gives up the leader's lease and asks for pre-votes.
//!
//! A wrong or forged refusal is exposed by the next heartbeats, and refusals are then ignored for a while. To cost an
//! election, the first one must reach a majority just as the leader stalls. No read or write depends on the lease.

use std::sync::{Arc, Weak};
use std::time::Duration;

use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::Fatal;
use openraft::raft::TransferLeaderRequest;
use tokio::time::{Instant, sleep};

use crate::adapter::Engine;
use crate::engine::clock::to_real_time;
use crate::engine::types::{EngineVote, TypeConfig};
use crate::node::RaftNode;
use crate::transport::{Lane, Peer, Priority};
use crate::wire::latest::Request;

/// How often each standby asks for pre-votes. After that, election timeouts take over.
const ROUNDS: usize = 3;
/// How often standbys make sure that they are connected with each other.
const CONNECT_EVERY: Duration = Duration::from_secs(1);
/// How long refusals are ignored after one has turned out to be wrong.
const DISTRUST_FOR: Duration = Duration::from_mins(1);
/// A leader that was heard more recently may only have a longer heartbeat interval than this node.
const URGED_SILENCE_MIN: Duration = Duration::from_secs(1);

/// The refusals from one leader's machine.
#[derive(Default)]
struct Refusals {
    first: Option<Instant>,
    ignored_since: Option<Instant>,
}

impl Refusals {
    /// Adds a refusal, if there is one, and returns whether the port counts as closed.
    fn update(&mut self, refusal: Option<Instant>, silence: Duration, heartbeat: Duration) -> bool {
        self.first = self.first.or(refusal);
        // The last appends of a leader can be handled just after its end.
        if self.first.take_if(|at| at.elapsed() > silence + heartbeat).is_some() {
            self.ignored_since = Some(Instant::now());
        }
        self.first.is_some() && self.ignored_since.is_none_or(|at| at.elapsed() > DISTRUST_FOR)
    }
}

/// A leader in one term, as a standby sees it.
struct Followed {
    vote: EngineVote,
    leader: Peer,
    /// The other voters, in the order in which they stand for election.
    standbys: Vec<u64>,
}

/// Watches leader after leader until the node stops.
pub(crate) async fn run(node: Weak<RaftNode>, raft: Engine) {
    let (mut vote, mut refusals, mut was_overdue) = (None, Refusals::default(), false);
    let mut connected_at: Option<Instant> = None;
    let mut changes = raft.server_metrics();
    while let Some(node) = node.upgrade() {
        let heartbeat = to_real_time(node.config.heartbeat);
        let overdue = heartbeat * 3 / 2;
        let followed = node.followed();
        if let Some(followed) = &followed {
            let take_refusal = || node.transport.take_refusal(followed.leader.id);
            if vote.replace(followed.vote) != Some(followed.vote) {
                // It may concern an earlier process.
                take_refusal();
                refusals = Refusals::default();
            }
            if connected_at.is_none_or(|at| at.elapsed() >= CONNECT_EVERY) {
                node.connect(&followed.standbys);
                connected_at = Some(Instant::now());
                refusals.update(take_refusal(), node.leader_silence(), heartbeat);
            }
            let is_overdue = node.leader_silence() >= overdue;
            if is_overdue && refusals.update(take_refusal(), node.leader_silence(), heartbeat) {
                // One attempt is enough: after it, election timeouts take over.
                refusals = Refusals { first: None, ignored_since: Some(Instant::now()) };
                if node.replace_leader(followed, heartbeat).await.is_err() {
                    return;
                }
            } else if is_overdue && !was_overdue {
                // An idle standby may have sent nothing that could be refused.
                node.ping(&followed.leader);
            }
            was_overdue = is_overdue;
        }
        let silence = node.leader_silence();
        // Nothing wakes this task when the checks after a start end, and by then the leader may have stopped.
        let needs_timer = followed.is_some() || !node.may_stand_early();
        let appends = Arc::clone(&node.appends);
        drop(node);
        let pause = match overdue.checked_sub(silence) {
            Some(left) => left.max(Duration::from_millis(1)),
            None if silence < overdue * 2 => heartbeat / 10,
            None => heartbeat,
        };
        tokio::select! {
            biased;
            result = changes.changed() => if result.is_err() { return },
            // Restarting the timer while the thread is awake saves a wake-up for each heartbeat.
            () = appends.notified() => {}
            () = sleep(pause), if needs_timer => {}
        }
    }
}

impl RaftNode {
    /// Asks for pre-votes without waiting for this node's timeouts, unless it still hears from a leader.
    pub(crate) async fn stand_unless_led(&self) -> Result<(), Fatal<TypeConfig>> {
        let silence = self.leader_silence();
        let is_led = silence < to_real_time(self.config.heartbeat * 3).max(URGED_SILENCE_MIN);
        if is_led || !self.may_stand_early() {
            return Ok(());
        }
        // No heartbeat renews a lease that was ended, so one that has run out is left alone.
        let has_lease = silence < to_real_time(self.config.election_max);
        if let Some(followed) = self.followed().filter(|_| has_lease) {
            self.end_lease(&followed).await?;
        }
        self.engine.trigger().elect(true).await
    }

    /// An early election would ignore the check for a promotion after the start.
    fn may_stand_early(&self) -> bool {
        self.fence.current().is_some() && self.may_serve()
    }

    /// A transfer to the leader itself only ends its lease.
    async fn end_lease(&self, followed: &Followed) -> Result<(), Fatal<TypeConfig>> {
        let request = TransferLeaderRequest::new(followed.vote, followed.leader.id, None);
        let _only_refused_by_its_target = self.engine.handle_transfer_leader(request).await?;
        Ok(())
    }

    /// `None` unless this node is a standby with a leader.
    fn followed(&self) -> Option<Followed> {
        let metrics = self.raft().filter(|_| self.may_stand_early())?.server_metrics();
        let metrics = metrics.borrow_watched();
        let is_standby = metrics.state == ServerState::Follower;
        let leader = metrics.current_leader.filter(|id| is_standby && *id != metrics.id)?;
        let voters = metrics.membership_config.membership().voter_ids();
        let standbys = voters.filter(|id| *id != leader).collect();
        Some(Followed { vote: metrics.vote, leader: self.peer(leader).ok()?, standbys })
    }

    /// Connects to the other standbys ahead of an election: a new connection takes two syncs.
    fn connect(&self, standbys: &[u64]) {
        let others = standbys.iter().filter(|id| **id != self.config.node_id);
        for peer in others.filter_map(|id| self.peer(*id).ok()) {
            self.ping(&peer);
            self.connect_for_replication(&peer);
        }
    }

    fn ping(&self, peer: &Peer) {
        let request = Request::Members.encode();
        tokio::spawn(self.transport.call(peer, Priority::Low, request, CONNECT_EVERY));
    }

    /// Otherwise, the first writes would wait for this handshake if this node becomes the leader.
    pub(crate) fn connect_for_replication(&self, peer: &Peer) {
        // The connection outlives the pipe.
        tokio::spawn(self.transport.open(peer, Lane::Append));
    }

    /// Stands for election in turn with the other standbys, so that they do not split the vote.
    async fn replace_leader(
        &self,
        followed: &Followed,
        heartbeat: Duration,
    ) -> Result<(), Fatal<TypeConfig>> {
        let Followed { vote, leader, standbys } = followed;
        tracing::info!(node = self.config.node_id, leader = leader.id, "leader.port_closed");
        self.end_lease(followed).await?;
        // The others grant pre-votes once they have noticed it, too.
        sleep(heartbeat / 5).await;
        for candidate in standbys.repeat(ROUNDS) {
            // The engine reports a new vote only after it is synced.
            if self.saved_vote() != Some(*vote) || self.leader_silence() < heartbeat {
                break;
            }
            if candidate == self.config.node_id {
                self.engine.trigger().elect(true).await?;
            }
            sleep(heartbeat / 2).await;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const HEARTBEAT: Duration = Duration::from_millis(50);

    #[tokio::test(start_paused = true)]
    async fn refusals_are_ignored_for_a_while_once_the_leader_has_outlived_one() {
        let mut refusals = Refusals::default();
        let mut is_closed = async |refused_ms, silent_ms| {
            let at = Instant::now();
            advance(Duration::from_millis(refused_ms)).await;
            refusals.update(Some(at), Duration::from_millis(silent_ms), HEARTBEAT)
        };
        assert!(!is_closed(500, 75).await);
        assert!(!is_closed(10, 85).await, "a forger continues while the leader stalls");
        assert!(!is_closed(500, 0).await);
        advance(DISTRUST_FOR).await;
        assert!(is_closed(80, 75).await);
    }
}
