//! Support for simulations: members that run in one thread, with simulated time, disks and
//! networks, so that a seed determines everything. Only with the feature `simulation`.
//!
//! On a thread with a [`seed`], election timeouts come from it, blocking work runs inline, and a
//! task syncs the log. The time is tokio's paused clock; the simulator provides the network as a
//! [`crate::Transport`]; the disk is the storage crate's `SimDisk`.

use std::collections::BTreeSet;

use bytes::Bytes;
use openraft::ChangeMembers;

use crate::error::ChangeError;
use crate::handle::RaftHandle;
use crate::start::{NodeParts, StartError};
use crate::timeline::fence::untag;
use crate::wire::latest::{Append, AppendReply, Request, Response};

pub use crate::config::{SiteBug, Tweaks};

/// Seeds this thread for a simulation; `None` removes the seed.
pub fn seed(seed: Option<u64>) {
    crate::engine::clock::reset();
    crate::engine::runtime::seed(seed);
}

/// Starts a member as [`RaftHandle::start`] does.
///
/// # Errors
/// As [`RaftHandle::start`].
pub async fn start(parts: NodeParts, tweaks: Tweaks) -> Result<RaftHandle, StartError> {
    RaftHandle::start_with(parts, Some(tweaks)).await
}

/// Replaces several voters in one change, as a switch of sites does.
///
/// # Errors
/// As [`RaftHandle::promote`].
pub async fn set_voters(leader: &RaftHandle, voters: BTreeSet<u64>) -> Result<u64, ChangeError> {
    leader.0.change(ChangeMembers::ReplaceAllVoters(voters), true).await
}

/// The kind of a call, for networks that treat them differently.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CallKind {
    /// A vote request in that term.
    Vote(u64),
    /// A proposal forwarded to the leader: the transport must deliver it at most once.
    Proposal,
    /// Anything else.
    Other,
}

/// The kind of an encoded request.
pub fn call_kind(request: &Bytes) -> CallKind {
    match untag(request.clone()).and_then(|(_, request)| Request::decode(request)) {
        Ok(Request::Vote(ballot)) => CallKind::Vote(ballot.vote.term),
        Ok(Request::Forward { .. }) => CallKind::Proposal,
        Ok(_) | Err(_) => CallKind::Other,
    }
}

/// The number of the timeline in which a request, or the first frame of a pipe, was sent.
pub fn timeline_number(frame: &Bytes) -> u64 {
    untag(frame.clone()).map_or(0, |(timeline, _)| timeline.number)
}

/// Whether a response grants a vote.
pub fn grants(answer: &Bytes) -> bool {
    matches!(Response::decode(answer.clone()), Ok(Response::Vote { granted: true, .. }))
}

/// The term of the leader that sent a frame; `None` if it is not an append.
pub fn leader_term(frame: &Bytes) -> Option<u64> {
    Append::decode(frame.clone()).ok().map(|append| append.vote.term)
}

/// Whether a frame confirms an append.
pub fn takes_entries(frame: &Bytes) -> bool {
    matches!(AppendReply::decode(frame.clone()), Ok(AppendReply::Matched(_)))
}
