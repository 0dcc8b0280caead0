//! Moves the votes to the active site. Each step follows from the state and the member list, so any leader continues.
//!
//! ```text
//! {a1, a2, a3} ─ joint consensus ─▶ {a1, b1, b2, b3} ─ transfer the leadership ─▶ {b1, b2, b3}
//! ```
//!
//! The new site has a majority of its own before the transfer, so its election does not cross between the sites.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use openraft::ChangeMembers;
use openraft::async_runtime::WatchReceiver;
use tokio::time::sleep;

use super::exchange::EXCHANGE_INTERVAL;
use crate::config::SiteBug;
use crate::error::ChangeError;
use crate::handle::RaftHandle;
use crate::node::RaftNode;
use crate::tasks::round_trips::MEASURE_INTERVAL;

const CATCH_UP_MAX: Duration = Duration::from_secs(2);

impl RaftHandle {
    /// Whether a voter of the passive site still has its vote.
    pub fn is_switching_sites(&self) -> bool {
        self.0.is_switching()
    }

    /// Whether this node has no vote because its site is passive, or is still becoming active.
    pub fn is_passive(&self) -> bool {
        self.0.is_site_passive()
            && !self.members().members.get(&self.0.config.node_id).is_some_and(|me| me.voter)
    }

    /// Takes the next step of a switch, if there is one. Call it on the leader until the switch is complete.
    ///
    /// # Errors
    /// [`ChangeError`]; the step can be repeated.
    pub async fn advance_site_switch(&self) -> Result<(), ChangeError> {
        // A new leader's state may not yet name the active site.
        self.read_barrier().await.map_err(|_| ChangeError::NotLeader { leader: self.leader() })?;
        let (node, me) = (&self.0, self.0.config.node_id);
        let Some(sites) = node.state.sites().filter(|_| node.is_switching()) else { return Ok(()) };
        let configs = node.voter_configs();
        let candidates = &sites.voters_of(&sites.active) & &node.all_voters();
        let (voting, learners): (BTreeSet<u64>, BTreeSet<u64>) =
            candidates.iter().partition(|id| configs.iter().any(|voters| voters.contains(id)));
        if node.has_bug(SiteBug::DemotionBeforePromotion) && voting.is_empty() {
            node.change(ChangeMembers::ReplaceAllVoters([me].into()), true).await?;
        }
        if !learners.is_empty() {
            // All voters must first connect to each other, and stretch their timings to the distance.
            sleep((EXCHANGE_INTERVAL + MEASURE_INTERVAL) * 2).await;
        }
        let ready = self.caught_up(&candidates).await;
        if ready.len() * 2 <= candidates.len() {
            return Err(ChangeError::Refused(format!(
                "no majority of site {} has caught up",
                sites.active
            )));
        }
        let voters: BTreeSet<u64> = ready.union(&voting).copied().chain([me]).collect();
        if configs == std::slice::from_ref(&voters) {
            let successor = ready.iter().copied().min_by_key(|id| node.is_witness(*id));
            self.transfer_leader(successor).await.map(drop)
        } else {
            node.change(ChangeMembers::ReplaceAllVoters(voters), true).await.map(drop)
        }
    }

    async fn caught_up(&self, members: &BTreeSet<u64>) -> BTreeSet<u64> {
        let checks = members.iter().map(|&id| async move {
            // In an idle cluster, a member that is down has all entries too.
            self.0.ask(id).await?;
            self.wait_caught_up(id, CATCH_UP_MAX).await.ok().map(|()| id)
        });
        join_all(checks).await.into_iter().flatten().collect()
    }
}

impl RaftNode {
    pub(super) fn is_switching(&self) -> bool {
        let Some(sites) = self.state.sites() else { return false };
        self.members
            .list()
            .members
            .values()
            .any(|member| member.voter && sites.is_passive(member.id))
    }

    /// During a switch, a voter of the new site connects to the members that it may soon replicate to.
    pub(super) fn prepare_to_lead(&self, member: u64) {
        let me = self.config.node_id;
        if member != me
            && self.is_switching()
            && self.state.sites().is_some_and(|sites| !sites.is_passive(me))
            && let Ok(peer) = self.peer(member)
        {
            self.connect_for_replication(&peer);
        }
    }

    pub(crate) fn is_passive(&self, id: u64) -> bool {
        self.state.sites().is_some_and(|sites| sites.is_passive(id))
            && !self.members.list().members.get(&id).is_some_and(|member| member.voter)
    }

    /// Whether this node's site is passive, or is still becoming active.
    pub(crate) fn is_site_passive(&self) -> bool {
        self.state.sites().is_some_and(|sites| {
            let own = sites.site_of(self.config.node_id);
            own.is_some_and(|site| site != sites.active || self.is_switching())
        })
    }

    /// The voters; two sets during a change.
    fn voter_configs(&self) -> Vec<BTreeSet<u64>> {
        self.engine
            .server_metrics()
            .borrow_watched()
            .membership_config
            .membership()
            .get_joint_config()
            .clone()
    }
}
