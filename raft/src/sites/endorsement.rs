//! Signs and collects the [endorsements](Endorsement) of a timeline. Each voter keeps those of all its first voters,
//! because it cannot know which of them the old timeline still trusts, and they may all be replaced before it returns.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;

use super::founding::Stopped;
use crate::node::RaftNode;
use crate::tasks::cadence::Cadence;
use crate::timeline::evidence::{Endorsement, Evidence};
use crate::timeline::{Timeline, codec};
use crate::transport::Priority;
use crate::transport::service::SERVICE_ENDORSEMENTS;
use crate::wire::latest::{Refusal, Request, Response};

const INTERVAL: Duration = Duration::from_millis(500);
const CALL_TIMEOUT: Duration = Duration::from_secs(1);

/// Asks each voter until it has responded once in the current timeline.
pub(crate) async fn run(node: Weak<RaftNode>, cadence: Cadence) {
    let mut collected = BTreeSet::new();
    while let Some(node) = node.upgrade() {
        let (me, list) = (node.config.node_id, node.members.list());
        if let Some(timeline) = node.promoted_timeline().filter(|_| list.may_vote(me)) {
            let sources = list.members.values().filter(|member| {
                (member.voter || timeline.voters.contains(&member.id))
                    && !collected.contains(&(timeline.id, member.id))
            });
            let calls: Vec<_> = sources.map(|member| node.collect_from(member.id)).collect();
            let responded = join_all(calls).await.into_iter().flatten();
            collected.extend(responded.map(|voter| (timeline.id, voter)));
        }
        drop(node);
        cadence.next_round(INTERVAL).await;
    }
}

impl RaftNode {
    /// This node's timeline, if a promotion has started it and it is committed.
    pub(super) fn promoted_timeline(&self) -> Option<Timeline> {
        let record = self.fence.record.load();
        (!record.timeline.id.is_first() && self.fence.is_established())
            .then(|| record.timeline.clone())
    }

    pub(crate) async fn handle_endorsements_call(&self) -> Response {
        if self.endorse().await.is_none() {
            return Response::refused(Refusal::NoLeader, "the timeline is not committed yet");
        }
        Response::Service { body: codec::encode(&self.sites.evidence.load().endorsements).into() }
    }

    /// Returns `None` if it is too early.
    async fn endorse(&self) -> Option<()> {
        let (timeline, me) = (self.promoted_timeline()?, self.transport.identity()?);
        if timeline.voters.contains(&me.node_id)
            && !self.sites.evidence.load().has(timeline.id, me.node_id)
        {
            let own = Endorsement::sign(&me, timeline);
            let _transition = self.sites.transition.lock().await;
            self.save_evidence(|evidence| evidence.add(own)).await.ok()?;
        }
        Some(())
    }

    /// Returns the voter if it has responded.
    async fn collect_from(&self, voter: u64) -> Option<u64> {
        if voter == self.config.node_id {
            return self.endorse().await.map(|()| voter);
        }
        let (peer, cluster) = (self.peer(voter).ok()?, self.transport.identity()?.cluster);
        let request = Request::Service { kind: SERVICE_ENDORSEMENTS, body: Bytes::new() };
        let response = self.call_peer(&peer, Priority::Low, &request, CALL_TIMEOUT).await.ok()?;
        let mut received: Vec<Endorsement> = codec::decode(&response.into_service().ok()?).ok()?;
        let known = self.sites.evidence.load_full();
        received.retain(|one| !known.has(one.timeline.id, one.signer) && one.is_valid(cluster));
        if !received.is_empty() {
            let add = |evidence: &mut Evidence| {
                for endorsement in received {
                    evidence.add(endorsement);
                }
            };
            let _transition = self.sites.transition.lock().await;
            self.save_evidence(add).await.ok()?;
        }
        Some(voter)
    }

    /// Call it with the transition lock.
    pub(super) async fn save_evidence(
        &self,
        change: impl FnOnce(&mut Evidence),
    ) -> Result<(), Stopped> {
        let mut evidence = Evidence::clone(&self.sites.evidence.load());
        change(&mut evidence);
        let (evidence, log) = (Arc::new(evidence), Arc::clone(&self.log));
        let saved = Arc::clone(&evidence);
        self.on_disk(move || saved.save(&log)).await?;
        self.sites.evidence.store(evidence);
        Ok(())
    }
}
