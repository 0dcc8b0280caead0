//! Asks a voter for its timeline when no report can be exchanged with it. That voter may have removed this node, may
//! never have known it, or may have certificates of a newer CA.
//!
//! An inquiry therefore relies on neither certificates nor the other end's member list:
//!
//! - Each end shows that it has belonged to the cluster, by proving that it knows the public node key of a voter. Only
//!   members learn those keys. This is enough to get an answer, and to be reported as a [`Stray`].
//! - Only an [`Endorsement`] fences a node, and only if its signer is a voter in that node's own list.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use aws_lc_rs::hmac;
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout};

use crate::config::SiteBug;
use crate::handle::RaftHandle;
use crate::node::RaftNode;
use crate::node::site_state::{SEEN_FOR, Stray};
use crate::tasks::cadence::Cadence;
use crate::timeline::evidence::Endorsement;
use crate::timeline::{Phase, TimelineId, codec};
use crate::transport::{Peer, RefusedPeer};
use crate::wire::node_info::KnownMember;

/// Attempts overlap, so that the first one after a link has come up starts within this time.
const INTERVAL: Duration = Duration::from_millis(500);
const ATTEMPT_MAX: Duration = Duration::from_secs(2);
/// A fenced node only needs to stay visible.
const FENCED_PAUSE: Duration = Duration::from_secs(2);
/// A node that is refused for this long without sending an inquiry runs a release that has none.
const INQUIRY_OVERDUE: Duration = Duration::from_secs(5);
const STRAYS_MAX: usize = 64;
const NAME_CHARS_MAX: usize = 64;

const ASKER: &[u8] = b"conclave inquiry 1";
const RESPONDER: &[u8] = b"conclave inquiry answer 1";

/// What each end says about itself. It is the whole question.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Standing {
    /// One for each voter's key that it knows.
    pub(super) proofs: BTreeSet<[u8; 32]>,
    pub(super) id: u64,
    pub(super) name: String,
    pub(super) timeline: TimelineId,
    pub(super) is_fenced: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Answer {
    pub(super) standing: Standing,
    /// Whether the asker is a [`Stray`] that is not a member of the responder's timeline.
    pub(super) is_excluded: bool,
    pub(super) endorsements: Vec<Endorsement>,
}

/// Runs until the node stops.
pub(crate) async fn run(node: Weak<RaftNode>, cadence: Cadence) {
    let mut round = pin!(sleep(Duration::ZERO));
    let mut calls = FuturesUnordered::new();
    let mut answered_at = BTreeMap::<u64, Instant>::new();
    loop {
        let finished: Option<Option<u64>> = tokio::select! {
            biased;
            Some(finished) = calls.next() => Some(finished),
            () = &mut round => None,
        };
        if let Some(answered) = finished {
            answered_at.extend(answered.map(|voter| (voter, Instant::now())));
            continue;
        }
        let Some(node) = node.upgrade() else { return };
        round.set(cadence.next_round(INTERVAL));
        let is_fenced = node.fence.phase().is_fenced();
        answered_at.retain(|_, at| is_fenced && at.elapsed() < FENCED_PAUSE);
        for voter in node.silent_voters() {
            if !answered_at.contains_key(&voter) {
                let node = Arc::clone(&node);
                calls.push(async move { node.inquire(voter).await.map(|()| voter) });
            }
        }
    }
}

impl RaftHandle {
    /// Asks a voter that has been removed whether it still runs in another timeline, and then reports it as a [`Stray`].
    pub async fn probe_removed_voter(&self, voter: &KnownMember) {
        let (node, key) = (Arc::clone(&self.0), voter.info.node_key);
        let peer = Peer { id: voter.id, address: voter.info.peer_address.clone() };
        let question = move |binding: &[u8; 32]| {
            let mut standing = node.standing(ASKER, binding);
            standing.proofs.extend(node.proof(ASKER, binding, &key));
            Bytes::from(codec::encode(&standing))
        };
        let call = self.0.transport.inquire(&peer, Box::new(question));
        let Ok(Some((bytes, binding))) = timeout(ATTEMPT_MAX, call).await else { return };
        let Ok(Answer { standing, .. }) = codec::decode(&bytes) else { return };
        let is_known =
            self.0.proof(RESPONDER, &binding, &key).is_some_and(|it| standing.proofs.contains(&it));
        if !is_known || standing.id != voter.id {
            return;
        }
        // A fenced node reports itself.
        if !standing.is_fenced && Some(standing.timeline) != self.0.fence.current() {
            self.0.record_stray(&standing, None);
        }
    }

    /// The nodes of other timelines that this node has recently seen, and that need an operator.
    pub fn strays(&self) -> Vec<Stray> {
        let observed = self.0.sites.observed();
        let is_current = |id: &u64, at: &Instant| {
            at.elapsed() < SEEN_FOR && observed.reported_at.get(id).is_none_or(|report| report < at)
        };
        let current = observed.strays.iter().filter(|(id, (_, at))| is_current(id, at));
        current.map(|(_, (stray, _))| stray.clone()).collect()
    }
}

impl RaftNode {
    fn silent_voters(&self) -> BTreeSet<u64> {
        let silent = self.sites.observed().silent.clone();
        if silent.is_empty()
            || self.fence.phase() == Phase::Retired
            || self.has_bug(SiteBug::OnlyMembersFenced)
        {
            return BTreeSet::new();
        }
        &(&silent & &self.partners()) & &self.all_voters()
    }

    /// Returns `None` without an answer from this cluster.
    async fn inquire(self: Arc<Self>, voter: u64) -> Option<()> {
        let (peer, cluster) = (self.peer(voter).ok()?, self.transport.identity()?.cluster);
        let node = Arc::clone(&self);
        let question =
            move |binding: &[u8; 32]| Bytes::from(codec::encode(&node.standing(ASKER, binding)));
        let call = self.transport.inquire(&peer, Box::new(question));
        let (bytes, binding) = timeout(ATTEMPT_MAX, call).await.ok()??;
        let Answer { standing, is_excluded, endorsements } = codec::decode(&bytes).ok()?;
        if self.proofs(RESPONDER, &binding).is_disjoint(&standing.proofs) {
            return None;
        }
        let (own, list) = (self.fence.record.load_full(), self.members.list());
        let is_convincing = |one: &&Endorsement| {
            !own.newest().knows(one.timeline.id)
                && list.may_vote(one.signer)
                && self.members.node_key(one.signer) == Some(one.node_key)
                && one.is_valid(cluster)
        };
        let convincing = endorsements.iter().find(is_convincing);
        if let Some(endorsement) = convincing {
            self.learn_timeline(endorsement.signer, &endorsement.timeline, true).await;
        }
        if is_excluded {
            self.sites.observed().excluded_at = Some(Instant::now());
        }
        // A member that keeps serving in the old timeline has removed the voters of this one.
        let is_serving_elsewhere = self.promoted_timeline().is_some_and(|timeline| {
            !standing.is_fenced
                && standing.timeline != timeline.id
                && voter < timeline.first_index
                && standing.id == voter
        });
        if is_serving_elsewhere {
            self.record_stray(&standing, None);
        } else if standing.id == voter {
            self.sites.observed().strays.remove(&voter);
        }
        Some(())
    }

    /// Returns `None` to a node that has never belonged to this cluster.
    pub(crate) fn answer_inquiry(
        &self,
        from: Option<SocketAddr>,
        binding: &[u8; 32],
        question: &[u8],
    ) -> Option<Bytes> {
        let asker: Standing = codec::decode(question).ok()?;
        if self.proofs(ASKER, binding).is_disjoint(&asker.proofs) {
            return None;
        }
        self.sites.observed().refused.remove(&asker.id);
        // A node's ID is the index of its admission, so a higher one may belong to a node that is just joining.
        let is_excluded = self.promoted_timeline().is_some_and(|timeline| {
            (asker.is_fenced || asker.timeline != timeline.id)
                && asker.id < timeline.first_index
                && !self.is_admitted(asker.id)
        });
        if is_excluded {
            self.record_stray(&asker, from.map(|address| address.ip().to_canonical()));
        }
        let endorsements = self.sites.evidence.load().endorsements.clone();
        let standing = self.standing(RESPONDER, binding);
        Some(codec::encode(&Answer { standing, is_excluded, endorsements }).into())
    }

    /// A removed node of an earlier release cannot be fenced. All that shows it is that it keeps calling the promoted
    /// voters.
    pub(crate) fn notice_refusal(&self, refused: &RefusedPeer) {
        let Some(id) = refused.member.filter(|_| refused.maybe_outdated) else { return };
        let is_suspect = self.promoted_timeline().is_some_and(|timeline| {
            timeline.voters.contains(&self.config.node_id)
                && !timeline.voters.contains(&id)
                && id < timeline.first_index
        });
        if !is_suspect || self.is_admitted(id) {
            return;
        }
        let (mut observed, now) = (self.sites.observed(), Instant::now());
        observed.refused.retain(|_, (_, last)| last.elapsed() < SEEN_FOR);
        let first = observed.refused.get(&id).map_or(now, |(first, _)| *first);
        if observed.refused.len() < STRAYS_MAX || observed.refused.contains_key(&id) {
            observed.refused.insert(id, (first, now));
        }
        drop(observed);
        if first.elapsed() >= INQUIRY_OVERDUE {
            let address = refused.address.map(|address| address.ip().to_canonical());
            self.keep_stray(Stray { id, name: String::new(), address, is_fenced: false });
        }
    }

    fn standing(&self, side: &[u8], binding: &[u8; 32]) -> Standing {
        let id = self.config.node_id;
        Standing {
            proofs: self.proofs(side, binding),
            id,
            name: self.members.get(id).map_or_default(|me| me.info.name),
            timeline: self.fence.record.load().newest().id,
            is_fenced: self.fence.phase().is_fenced(),
        }
    }

    /// They are valid only for one end of one connection, and reveal nothing about the keys.
    fn proofs(&self, side: &[u8], binding: &[u8; 32]) -> BTreeSet<[u8; 32]> {
        let voters = self.all_voters().into_iter().filter_map(|id| self.members.node_key(id));
        let mut keys: BTreeSet<_> = voters.collect();
        keys.extend(self.sites.evidence.load().endorsements.iter().map(|one| one.node_key));
        keys.iter().filter_map(|key| self.proof(side, binding, key)).collect()
    }

    fn proof(&self, side: &[u8], binding: &[u8; 32], key: &[u8; 32]) -> Option<[u8; 32]> {
        let message = [side, &self.transport.identity()?.cluster, binding].concat();
        hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), &message).as_ref().try_into().ok()
    }

    fn record_stray(&self, standing: &Standing, address: Option<IpAddr>) {
        let is_harmless = |one: &char| one.is_ascii_alphanumeric() || "._-".contains(*one);
        let name = standing.name.chars().filter(is_harmless).take(NAME_CHARS_MAX).collect();
        self.keep_stray(Stray { id: standing.id, name, address, is_fenced: standing.is_fenced });
    }

    fn keep_stray(&self, stray: Stray) {
        let strays = &mut self.sites.observed().strays;
        strays.retain(|_, (_, at)| at.elapsed() < SEEN_FOR);
        if strays.len() < STRAYS_MAX || strays.contains_key(&stray.id) {
            strays.insert(stray.id, (stray, Instant::now()));
        }
    }
}
