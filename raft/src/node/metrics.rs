//! The metrics of this crate: names, units, help texts, and how they are set from a node's status.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use metrics::{Unit, describe_gauge, gauge};

use super::status::{NodeState, NodeStatus};

/// Raft term of this node.
pub const TERM: &str = "conclave_raft_term";
/// 1 on the leader, else 0.
pub const IS_LEADER: &str = "conclave_raft_is_leader";
/// Last index in the log.
pub const LAST_LOG: &str = "conclave_raft_last_log_index";
/// Last index known to be committed.
pub const COMMITTED: &str = "conclave_raft_committed_index";
/// Last index applied.
pub const APPLIED: &str = "conclave_raft_applied_index";
/// Last index in the newest snapshot.
pub const SNAPSHOT: &str = "conclave_raft_snapshot_index";
/// Seconds since this node was known to be up to date with a leader that had a majority.
pub const AGE: &str = "conclave_raft_age_seconds";
/// Entries that a member is behind, by member; on the leader.
pub const LAG: &str = "conclave_raft_member_lag_entries";
/// Seconds since the leader last heard from a member, by member; on the leader.
pub const SILENCE: &str = "conclave_raft_member_silence_seconds";
/// Number of voters.
pub const VOTERS: &str = "conclave_raft_voters";
/// Seconds that the oldest append of the last sync waited for it.
pub const FSYNC_WAIT: &str = "conclave_raft_fsync_wait_seconds";

/// All metrics with unit and help text.
pub const ALL: [(&str, Unit, &str); 11] = [
    (TERM, Unit::Count, "Raft term of this node"),
    (IS_LEADER, Unit::Count, "1 if this node is the leader, 0 otherwise"),
    (LAST_LOG, Unit::Count, "Last index in this node's log"),
    (COMMITTED, Unit::Count, "Last index known to be committed"),
    (APPLIED, Unit::Count, "Last index applied to this node's state"),
    (SNAPSHOT, Unit::Count, "Last index in this node's newest snapshot"),
    (AGE, Unit::Seconds, "Time since this node was last in sync with a leader that had a quorum"),
    (LAG, Unit::Count, "Replication lag of a member, in log entries (leader only)"),
    (SILENCE, Unit::Seconds, "Time since the leader's last contact with a member (leader only)"),
    (VOTERS, Unit::Count, "Number of voters in the current Raft configuration"),
    (FSYNC_WAIT, Unit::Seconds, "Longest time that an append waited for the most recent log sync"),
];

/// Publishes the status of a node as metrics.
#[derive(Debug)]
pub struct RaftMetrics {
    /// The members published so far, to reset the metrics of removed ones.
    members: Mutex<BTreeSet<String>>,
}

impl RaftMetrics {
    /// Registers the descriptions of all metrics. Call it once at start.
    #[expect(clippy::new_without_default, reason = "it has a side effect")]
    pub fn new() -> Self {
        for (name, unit, help) in ALL {
            describe_gauge!(name, unit, help);
        }
        Self { members: Mutex::default() }
    }

    /// Publishes a status. Called whenever metrics are scraped. Unknown values are set to NaN, so
    /// that the last values of a former leader do not stay.
    pub fn publish(&self, status: &NodeStatus, fsync_wait: Duration) {
        let leads = status.state == NodeState::Leader;
        gauge!(TERM).set(number(status.term));
        gauge!(IS_LEADER).set(f64::from(u8::from(leads)));
        gauge!(LAST_LOG).set(number(status.last_log.unwrap_or(0)));
        gauge!(COMMITTED).set(number(status.committed.unwrap_or(0)));
        gauge!(APPLIED).set(number(status.applied.unwrap_or(0)));
        gauge!(SNAPSHOT).set(number(status.snapshot.unwrap_or(0)));
        gauge!(AGE).set(seconds(status.staleness));
        let voters = status.members.iter().filter(|member| member.voter).count();
        gauge!(VOTERS).set(number(voters as u64));
        gauge!(FSYNC_WAIT).set(fsync_wait.as_secs_f64());

        let mut before = self.members.lock().unwrap_or_else(PoisonError::into_inner);
        let now: BTreeSet<_> = status.members.iter().map(|one| one.info.name.clone()).collect();
        for name in before.difference(&now) {
            gauge!(LAG, "member" => name.clone()).set(f64::NAN);
            gauge!(SILENCE, "member" => name.clone()).set(f64::NAN);
        }
        for member in &status.members {
            let name = &member.info.name;
            // Only the leader knows the lag.
            let lag = member.lag.filter(|_| leads);
            gauge!(LAG, "member" => name.clone()).set(lag.map_or(f64::NAN, number));
            gauge!(SILENCE, "member" => name.clone()).set(seconds(member.silent_for));
        }
        *before = now;
    }
}

fn seconds(duration: Option<Duration>) -> f64 {
    duration.map_or(f64::NAN, |duration| duration.as_secs_f64())
}

/// Indexes and terms stay far below 2^53, up to which a gauge is exact.
#[expect(clippy::cast_precision_loss, reason = "exact below 2^53")]
fn number(value: u64) -> f64 {
    value as f64
}
