//! The calls that cross the fence between timelines.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::adapter::replay::last_id;
use crate::error::CallError;
use crate::node::RaftNode;
use crate::timeline::lineage::Position;
use crate::timeline::{Report, TimelineId, codec};
use crate::transport::service::SERVICE_TIMELINE;
use crate::transport::{Lane, Priority};
use crate::wire::latest::{Request, Response};

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Call {
    /// The caller's report.
    Exchange(Box<Report>),
    /// Asks a voter to become the candidate of a promotion.
    Promote { random: [u8; 16], command: Vec<u8> },
    /// The candidate asks a voter to leave its timeline for a proposed one.
    Agree(TimelineId),
    /// Lifts the fence of the recovered cluster with this ID.
    Lift(String),
}

/// The callee's report after the call.
pub(super) type Reply = Result<Report, PromoteError>;

/// Why a site was not promoted. Except for [`PromoteError::Interrupted`], the request has changed nothing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum PromoteError {
    /// The cluster has no sites, or the node is a follower.
    #[error("this node is not a voter of a site")]
    NoSite,
    /// Too few voters of the site responded.
    #[error("only {responding} of the site's {voters} voters responded, which is not a majority")]
    NoMajority {
        /// The number of voters that responded.
        responding: usize,
        /// The number of voters in the site.
        voters: usize,
    },
    /// A voter has had a leader recently, or was started too recently to know.
    #[error("node {node} has been without a leader for only {} seconds", leaderless_for.as_secs())]
    RecentLeader {
        /// The voter.
        node: u64,
        /// How long it has been without a leader.
        leaderless_for: Duration,
    },
    /// Another promotion is under way, or has taken place.
    #[error("node {0} is taking part in another promotion")]
    InProgress(u64),
    /// The outcome is unknown. The promotion can be repeated.
    #[error("the promotion was interrupted")]
    Interrupted,
}

impl RaftNode {
    pub(super) fn report(&self) -> Report {
        let (record, applied) = (self.fence.record.load(), self.state.applied_index());
        let timeline = record.newest().clone();
        let last = Position::of(last_id(&self.log).ok().flatten());
        Report {
            is_committed: record.committed == timeline.id
                || record.successor.is_none() && applied > timeline.first_index,
            timeline,
            phase: record.phase(applied),
            applied,
            staleness: self.staleness(),
            leaderless_for: self.leaderless_for(),
            lease: self.state.sites().and_then(|sites| sites.lease()),
            are_writes_suspended: self.are_writes_suspended(),
            retired_by: record.retired_by.clone(),
            last,
            // A restored cluster starts with the terms of its backup.
            highest_number: record.highest_number().max(last.timeline_number()),
            promises: record.promises.keys().copied().collect(),
        }
    }

    pub(super) fn leaderless_for(&self) -> Duration {
        let ages = [self.quorum.age(), self.staleness.age(), self.staleness.contact_age()];
        let since = self.sites.observed().joined_at.unwrap_or(self.started_at);
        ages.into_iter().flatten().fold(since.elapsed(), Duration::min)
    }

    pub(super) async fn call_across(&self, member: u64, call: &Call, within: Duration) -> Reply {
        let peer = self.peer(member).map_err(|_| PromoteError::Interrupted)?;
        let request = Request::Service { kind: SERVICE_TIMELINE, body: codec::encode(call).into() };
        let response = self.transport.call(&peer, Priority::Normal, request.encode(), within).await;
        if matches!(response, Err(CallError::Timeout { .. })) {
            self.transport.record_timeout(&peer, Lane::Control);
        }
        let body =
            response.ok().and_then(|bytes| Response::decode(bytes).ok()?.into_service().ok());
        body.and_then(|body| codec::decode(&body).ok()).unwrap_or(Err(PromoteError::Interrupted))
    }
}
