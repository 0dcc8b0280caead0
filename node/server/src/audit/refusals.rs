//! Audit records of refused peers: one for the first attempt, then at most one a minute for the
//! same reason, since a refused peer retries many times a second.

use std::collections::{HashMap, VecDeque};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use conclave_control::Control;
use conclave_raft::{NodeRole, RaftHandle, RefusedPeer};
use conclave_storage::StateStore;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use super::events::{self, ClusterAuditEvent};

/// After a record, the same refusal is only counted for this long.
const SUPPRESS_FOR: Duration = Duration::from_mins(1);
/// Maximum number of different refusals that are counted separately; all others count as one.
const KEYS_MAX: usize = 256;
/// Maximum number of refusals that wait to be recorded.
const QUEUED_MAX: usize = 256;
/// How long to wait for news about the peer, if this node's own state may be out of date.
const RECHECK_AFTER: Duration = Duration::from_millis(1500);

/// A refused call or connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    /// The id of the member, as claimed by the peer.
    pub member: Option<u64>,
    /// Its address.
    pub address: Option<SocketAddr>,
    /// What it tried, in one word.
    pub operation: &'static str,
    /// Why it was refused.
    pub reason: String,
    /// Whether this node may just not know yet that the peer is a member, or a voter.
    pub in_doubt: bool,
}

impl From<RefusedPeer> for Refusal {
    fn from(refused: RefusedPeer) -> Self {
        let RefusedPeer { member, address, attempt, reason, maybe_outdated: in_doubt } = refused;
        Self { member, address, operation: attempt.as_str(), reason, in_doubt }
    }
}

/// Records refusals in the background.
pub struct RefusalRecorder {
    sender: mpsc::Sender<Refusal>,
}

impl RefusalRecorder {
    /// Starts a task that records in the spool until this is dropped.
    pub fn new(control: Control) -> Self {
        let (sender, receiver) = mpsc::channel(QUEUED_MAX);
        tokio::spawn(record_all(receiver, control));
        Self { sender }
    }

    /// Queues a refusal. Never waits.
    pub fn record(&self, refusal: Refusal) {
        if let Err(error) = self.sender.try_send(refusal) {
            tracing::warn!(%error, "refusal not recorded: the queue is full");
        }
    }
}

async fn record_all(mut receiver: mpsc::Receiver<Refusal>, control: Control) {
    let (raft, state) = (control.raft(), control.state());
    let mut ledger = RefusalCounts::default();
    let mut pending: VecDeque<(Instant, Refusal)> = VecDeque::new();
    loop {
        let next = pending.front().map(|(at, _)| *at);
        let refusal = tokio::select! {
            heard = receiver.recv() => {
                let Some(refusal) = heard else { return };
                if refusal.in_doubt && pending.len() < QUEUED_MAX {
                    // A repeated refusal is only counted, so there is no need to check it again.
                    if !ledger.count_suppressed(&refusal, Instant::now()) {
                        pending.push_back((Instant::now() + RECHECK_AFTER, refusal));
                    }
                    continue;
                }
                refusal
            }
            () = sleep_until(next.unwrap_or_else(Instant::now)), if next.is_some() => {
                let Some((_, refusal)) = pending.pop_front() else { continue };
                if is_allowed_now(raft, &refusal) || is_being_added(state, &refusal) {
                    continue;
                }
                refusal
            }
        };
        if let Some(unrecorded) = ledger.count(&refusal, Instant::now()) {
            tracing::warn!(?refusal, unrecorded, "peer.refused");
            events::record(&control, audit_event(raft, &refusal, unrecorded)).await;
        }
    }
}

/// Whether the peer is now known to be what it claimed.
fn is_allowed_now(raft: &RaftHandle, refusal: &Refusal) -> bool {
    let members = raft.members();
    let known = refusal.member.and_then(|id| members.members.get(&id));
    known.is_some_and(|known| {
        refusal.operation == "connect" || known.voter || known.info.role == NodeRole::Voter
    })
}

/// Whether the peer has been admitted, but the leader has yet to add it to Raft.
fn is_being_added(state: &StateStore, refusal: &Refusal) -> bool {
    let is_admitted = |id| state.read(|view| view.state.cluster_members().contains_key(&id));
    refusal.operation == "connect" && refusal.member.is_some_and(is_admitted)
}

fn audit_event(raft: &RaftHandle, refusal: &Refusal, unrecorded: u64) -> ClusterAuditEvent {
    let from = refusal.address.map(|address| address.ip().to_string());
    let who = match refusal.member {
        None => "an unidentified peer".to_owned(),
        Some(id) => {
            let name = raft.members().members.get(&id).map(|known| known.info.name.clone());
            name.map_or_else(|| format!("node {id}"), |name| format!("{name} (node {id})"))
        }
    };
    let origin = from.as_ref().map_or_default(|from| format!(" from {from}"));
    let more = match unrecorded {
        0 => String::new(),
        count => format!(" ({count} more since the last record)"),
    };
    ClusterAuditEvent {
        operation: refusal.operation,
        subject: refusal.member.map(|id| ("node", id.to_string())).into_iter().collect(),
        client_ip: from.unwrap_or_default(),
        message: format!("{who}{origin} was refused: {}", refusal.operation),
        error: Some(format!("{}{more}", refusal.reason)),
    }
}

/// Refusals with the same key are counted together.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct RefusalKey {
    member: Option<u64>,
    address: Option<IpAddr>,
    operation: &'static str,
    reason: String,
}

impl RefusalKey {
    fn of(refusal: &Refusal) -> Self {
        Self {
            member: refusal.member,
            address: refusal.address.map(|address| address.ip()),
            operation: refusal.operation,
            reason: refusal.reason.clone(),
        }
    }

    /// Stands for all refusals above [`KEYS_MAX`].
    fn overflow() -> Self {
        Self { member: None, address: None, operation: "", reason: String::new() }
    }
}

/// When each kind of refusal was last recorded, and how many followed.
#[derive(Debug, Default)]
struct RefusalCounts(HashMap<RefusalKey, (Instant, u64)>);

impl RefusalCounts {
    fn key_of(&self, refusal: &Refusal) -> RefusalKey {
        let key = RefusalKey::of(refusal);
        let has_room = self.0.len() < KEYS_MAX || self.0.contains_key(&key);
        if has_room { key } else { RefusalKey::overflow() }
    }

    /// Counts the refusal and returns true, if a record of the same kind is recent.
    fn count_suppressed(&mut self, refusal: &Refusal, now: Instant) -> bool {
        let key = self.key_of(refusal);
        match self.0.get_mut(&key) {
            Some((recorded, count)) if now.duration_since(*recorded) < SUPPRESS_FOR => {
                *count += 1;
                true
            }
            Some(_) | None => false,
        }
    }

    /// Counts a refusal. If it must be recorded, returns how many were not recorded since the last
    /// time.
    fn count(&mut self, refusal: &Refusal, now: Instant) -> Option<u64> {
        if self.0.len() >= KEYS_MAX {
            self.0.retain(|_, (recorded, _)| now.duration_since(*recorded) < SUPPRESS_FOR);
        }
        if self.count_suppressed(refusal, now) {
            return None;
        }
        let key = self.key_of(refusal);
        let before = self.0.insert(key, (now, 0));
        Some(before.map_or(0, |(_, count)| count))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(member: u64) -> Refusal {
        Refusal {
            member: Some(member),
            address: Some(SocketAddr::from(([10, 0, 0, 7], 7443))),
            operation: "connect",
            reason: format!("node {member} is not a member of this cluster"),
            in_doubt: true,
        }
    }

    #[test]
    fn repeated_refusal_is_recorded_once_a_minute_with_its_count() {
        let mut ledger = RefusalCounts::default();
        let start = Instant::now();
        assert_eq!(ledger.count(&refusal(7), start), Some(0));
        assert_eq!(ledger.count(&refusal(8), start), Some(0), "another peer");
        for _ in 0..5 {
            assert_eq!(ledger.count(&refusal(7), start + SUPPRESS_FOR / 2), None);
        }
        assert_eq!(ledger.count(&refusal(7), start + SUPPRESS_FOR), Some(5));
        assert_eq!(ledger.count(&refusal(7), start + SUPPRESS_FOR), None);
        let vote = Refusal { operation: "vote", ..refusal(7) };
        assert_eq!(ledger.count(&vote, start + SUPPRESS_FOR), Some(0), "another operation");
    }

    #[test]
    fn refusals_of_many_unknown_peers_keep_records_and_memory_bounded() {
        let mut ledger = RefusalCounts::default();
        let start = Instant::now();
        let recorded = (0..100_000).filter_map(|id| ledger.count(&refusal(id), start)).count();
        assert_eq!((recorded, ledger.0.len()), (KEYS_MAX + 1, KEYS_MAX + 1));
        // Old entries are removed after that.
        assert_eq!(ledger.count(&refusal(1_000_000), start + SUPPRESS_FOR), Some(0));
        assert_eq!(ledger.0.len(), 1);
    }
}
