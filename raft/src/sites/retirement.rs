//! Fences a cluster that a recovery has replaced, keeps a mistaken fence from spreading, and lifts it.
//!
//! A recovery fences its old cluster only if that cluster has lost its majority since then, so a copy cannot stop a
//! healthy cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;

use super::founding::Stopped;
use super::messages::{Call, Reply};
use crate::error::ChangeError;
use crate::handle::RaftHandle;
use crate::node::RaftNode;
use crate::node::staleness::Majority;
use crate::timeline::{Phase, Report};

const LIFT_TIMEOUT: Duration = Duration::from_secs(5);

impl RaftHandle {
    /// Fences this node, because a recovery has replaced its cluster. A voter also tells the other members.
    ///
    /// # Errors
    /// [`ChangeError::Closed`].
    pub async fn retire(&self, successor: String) -> Result<(), ChangeError> {
        let _transition = self.0.sites.transition.lock().await;
        self.0.retire(successor).await.map_err(|Stopped| ChangeError::Closed)
    }

    /// Lets this node follow a voter that retires in favor of this cluster, even if it still has a majority.
    pub fn expect_retirement(&self, successor: String) {
        self.0.sites.observed().expected_successor = Some(successor);
    }

    /// How long the cluster is known to have had a majority without interruption. An election is not an interruption.
    pub fn majority(&self) -> Option<Majority> {
        self.0.staleness.majority()
    }

    /// The time since this node last knew of a leader with a majority, or since its start.
    pub fn leaderless_for(&self) -> Duration {
        self.0.leaderless_for()
    }

    /// Records another voter's [`Self::majority`], which may cover a restart of this node.
    pub fn extend_majority(&self, other: Majority) {
        self.0.staleness.extend_majority(other);
    }

    /// Whether an operator has lifted the fence of this recovered cluster.
    pub fn is_fence_lifted(&self, successor: &str) -> bool {
        self.0.sites.evidence.load().lifted.contains(successor)
    }

    /// The reports of the members that respond, by node ID. It needs no leader.
    pub async fn survey_members(&self) -> BTreeMap<u64, Report> {
        self.0.survey(&self.members().members.keys().copied().collect()).await
    }

    /// Ends the retirement in favor of this cluster, and makes it impossible from now on. A voter does the same on all
    /// members. Returns those that have not confirmed it.
    ///
    /// # Errors
    /// [`ChangeError::Closed`].
    pub async fn lift_fence(&self, successor: &str) -> Result<BTreeSet<u64>, ChangeError> {
        let (node, list) = (&self.0, self.members());
        node.lift_fence(successor).await.map_err(|_| ChangeError::Closed)?;
        let call = &Call::Lift(successor.to_owned());
        let others = list.members.keys().copied().filter(|id| *id != node.config.node_id);
        let calls: Vec<_> = others
            .map(|id| async move {
                let reply = node.call_across(id, call, LIFT_TIMEOUT).await;
                (!reply.is_ok_and(|report| report.retired_by.is_none())).then_some(id)
            })
            .collect();
        Ok(join_all(calls).await.into_iter().flatten().collect())
    }
}

impl RaftNode {
    /// Acts on the report of a retired voter. One that was cut off could not ask the others for objections, so it must
    /// not take down the majority that has gone on without it.
    pub(super) async fn learn_retirement(
        &self,
        successor: &str,
        leaderless_for: Duration,
    ) -> Result<(), Stopped> {
        let Ok(_transition) = self.sites.transition.try_lock() else { return Ok(()) };
        let is_expected = self.sites.observed().expected_successor.as_deref() == Some(successor);
        let is_disputed = self.sites.evidence.load().disputed.contains(successor);
        let has_outlasted =
            self.staleness.majority().is_some_and(|own| own.duration > leaderless_for);
        if is_expected || !(is_disputed || has_outlasted) {
            return self.retire(successor.to_owned()).await;
        }
        // Otherwise the same report would retire this voter after its next restart.
        if !is_disputed && self.members.list().may_vote(self.config.node_id) {
            tracing::warn!(
                successor,
                "a voter was fenced by a recovery although the cluster has kept its majority; see \
                 `conclave cluster unfence --help`"
            );
            self.save_evidence(|evidence| evidence.disputed.extend([successor.to_owned()])).await?;
        }
        Ok(())
    }

    /// Call it with the transition lock.
    async fn retire(&self, successor: String) -> Result<(), Stopped> {
        if self.fence.phase() == Phase::Retired
            || self.sites.evidence.load().lifted.contains(&successor)
        {
            return Ok(());
        }
        tracing::error!(node = self.config.node_id, successor, "cluster.replaced");
        self.leave(|record| record.retired_by = Some(successor)).await
    }

    pub(super) async fn lift_fence(&self, successor: &str) -> Reply {
        let _transition = self.sites.transition.lock().await;
        // First, because the members that are still retired would fence this node again.
        self.save_evidence(|evidence| evidence.lifted.extend([successor.to_owned()])).await?;
        if self.fence.record.load().retired_by.as_deref() == Some(successor) {
            self.save(|record| record.retired_by = None).await?;
            tracing::warn!(node = self.config.node_id, successor, "cluster.unfenced");
        }
        Ok(self.report())
    }
}
