//! Whether this node has lost its cluster: it is *isolated* without a leader that has a majority, and *removed* when
//! the voters no longer know it.
//!
//! The engine remembers its last leader until it hears of another one, so that alone proves nothing. Nor does the
//! log tell a node reliably of its own removal, because the leader stops replicating to it. Instead the node counts
//! the voters that refuse it as unknown. One refusal may come from a voter whose list is outdated. But a majority has
//! stored the entry that added this node, so half of the voters refuse it only if it has been removed since.
//! After a promotion, the new timeline says so in its answer to an inquiry.

use std::time::Duration;

use openraft::async_runtime::WatchReceiver;

use super::RaftNode;
use crate::engine::clock::to_real_time;

/// A node is isolated after this time without a leader, which covers an election on a busy machine ...
const LEADERLESS_MIN: Duration = Duration::from_secs(3);
/// ... or after this many election timeouts, if that is longer: the lease, and several split votes.
const LEADERLESS_TIMEOUTS: u32 = 5;

impl RaftNode {
    /// Whether this node has had no leader with a majority for longer than an election takes, or has not caught up
    /// with one since its start.
    pub(crate) fn is_isolated(&self) -> bool {
        let has_contact = self.staleness.contact_age().is_some() || self.recent_quorum().is_some();
        !has_contact || !self.may_serve() || self.removal.is_removed()
    }

    /// On the leader: how long ago it had a majority, if that was recently.
    fn recent_quorum(&self) -> Option<Duration> {
        self.quorum.age().filter(|age| *age <= LEADERLESS_MIN)
    }

    /// Records that a peer has refused this node because it is not in the peer's member list.
    pub(crate) fn record_not_a_member(&self, peer: u64) {
        self.removal.record_refusal(peer);
        if !self.removal.is_removed() {
            // Discovery then asks the other voters.
            self.members.report_maybe_outdated();
        }
    }

    /// Updates what the two checks are based on. Called regularly.
    pub(crate) fn update_isolation(&self) {
        if let Some(quorum_age) = self.recent_quorum() {
            self.staleness.record_quorum(quorum_age, self.quorum.has_applied_own_term());
        }
        // The limit grows with the round trips, which must not end an isolation.
        let limit = to_real_time(self.config.election_max * LEADERLESS_TIMEOUTS);
        let last_index =
            self.log.last().map_or(0, |(index, _)| index).max(self.state.applied_index());
        self.staleness.expire_contact(limit.max(LEADERLESS_MIN), last_index);
        let is_removed = self.is_refused_by_half_of_the_voters()
            || self.sites.is_excluded() && self.fence.phase().is_fenced();
        // Before the verdict is visible, so that no restart can undo it. This blocks, but only once.
        if is_removed
            && let Some(file) = &self.mark_file
            && let Err(fault) = file.revoke()
        {
            self.fail(&fault.to_string());
        }
        let was_removed = self.removal.set_removed(is_removed);
        if is_removed && !was_removed {
            tracing::error!(
                node = self.config.node_id,
                "this node has been removed from the cluster and no longer serves requests; stop it, \
                 or move its data directory aside and join with a new seed"
            );
        }
    }

    fn is_refused_by_half_of_the_voters(&self) -> bool {
        // An append shows that a leader knows this node, so earlier refusals do not count.
        let refusals = self.removal.refused_within(self.leader_silence());
        // A joining node is refused until the leader has added it, and has no entries until then.
        if refusals.is_empty() || self.engine.metrics().borrow_watched().last_log_index.is_none() {
            return false;
        }
        let list = self.members.list();
        let voters = || list.members.values().filter(|member| member.voter);
        let refusing = voters().filter(|voter| refusals.contains(&voter.id)).count();
        refusing * 2 >= voters().count().max(1)
    }
}
