//! Stands in for consensus on an edge. To the API, an edge is a follower that can never reach the leader.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use conclave_api_core::outage::Outage;
use conclave_api_core::ports::{
    ClusterStatus, Committed, Fork, HealthError, Leadership, NodeHealth, Premise, ProposeError,
    Proposer, RaftRole, ReadError, Readiness, StateStore,
};
use conclave_domain::model::stage::StageId;
use futures::future::{BoxFuture, ready};
use tokio::sync::watch;
use tokio::time::timeout;

use super::freshness::Freshness;

/// With a higher staleness, the edge reports that it knows no leader.
const IN_TOUCH_MAX: Duration = Duration::from_secs(3);

pub(super) struct EdgeProposer {
    pub(super) state: StateStore,
    pub(super) freshness: Arc<Freshness>,
    pub(super) applied: watch::Receiver<u64>,
}

impl Proposer for EdgeProposer {
    fn propose(&self, _command: Vec<u8>) -> BoxFuture<'_, Result<Committed, ProposeError>> {
        Box::pin(ready(Err(ProposeError::NotAVoter)))
    }

    fn propose_if(&self, _: Vec<u8>, _: Premise) -> BoxFuture<'_, Result<Committed, ProposeError>> {
        Box::pin(ready(Err(ProposeError::NotAVoter)))
    }

    fn prepare_stage(&self, _: StageId, _index: u64) -> BoxFuture<'_, Option<Readiness>> {
        Box::pin(ready(None))
    }

    fn read_barrier(&self) -> BoxFuture<'_, Result<u64, ReadError>> {
        Box::pin(ready(Err(ReadError::NoLeader)))
    }

    fn leadership(&self) -> Leadership {
        Leadership { term: 0, leader: None }
    }

    fn wait_for_new_leadership(&self, _than: Leadership) -> BoxFuture<'_, ()> {
        Box::pin(pending())
    }

    fn wait_applied(&self, index: u64, within: Duration) -> BoxFuture<'_, Result<(), ReadError>> {
        let mut applied = self.applied.clone();
        Box::pin(async move {
            let reached = timeout(within, applied.wait_for(|applied| *applied >= index)).await;
            reached.map_err(|_| ReadError::NotCaughtUp)?.map(drop).map_err(|_| ReadError::Stopped)
        })
    }

    fn role(&self) -> RaftRole {
        RaftRole::Follower
    }

    fn staleness(&self) -> Option<Duration> {
        self.freshness.staleness()
    }

    fn leader_silence(&self) -> Duration {
        self.staleness().unwrap_or(Duration::MAX)
    }

    fn outage(&self) -> Option<Outage> {
        None
    }

    fn status(&self) -> ClusterStatus {
        let (applied, staleness) = (self.state.applied_index(), self.staleness());
        let is_in_touch = staleness.is_some_and(|age| age <= IN_TOUCH_MAX);
        ClusterStatus {
            node_id: 0,
            role: RaftRole::Follower,
            term: 0,
            leader: is_in_touch.then_some(0),
            is_isolated: !is_in_touch,
            are_writes_suspended: false,
            leader_url: None,
            last_log: applied,
            committed: applied,
            applied,
            voters: 0,
            followers: 0,
            silent_members: None,
            staleness,
        }
    }

    fn voter_urls(&self) -> Vec<String> {
        Vec::new()
    }

    fn forks(&self) -> Vec<Fork> {
        Vec::new()
    }

    fn member_health<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Result<NodeHealth, HealthError>> {
        Box::pin(ready(Err(HealthError::MemberNotFound)))
    }
}
