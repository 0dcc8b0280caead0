//! What this node has learned about each member by dialing it, and whether a caller is that member or a copy of it.
//!
//! A copy of a data directory has the member's keys. Only the address tells the two apart: the member is the process
//! that responds where this node dials it. A process's disk state has random bits, so it identifies that process.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use crate::transport::interface::{LinkFailure, Origin};
use crate::transport::peer::Peer;

/// How long a duplicate is reported after its last attempt to connect.
const DUPLICATE_REPORTED_FOR: Duration = Duration::from_secs(30);
/// How long the result of a probe applies to further connections of the same process.
const PROBE_VALID_FOR: Duration = Duration::from_secs(5);

/// By member ID.
#[derive(Default)]
pub(super) struct Links(Mutex<BTreeMap<u64, Link>>);

#[derive(Default)]
struct Link {
    /// The disk state of the process that has last responded at the member's address.
    process: Option<Bytes>,
    /// A process elsewhere that was admitted because nothing had responded at the member's address.
    visitor: Option<(Bytes, Instant)>,
    duplicate: Option<(SocketAddr, Instant)>,
    failure: Option<LinkFailure>,
}

impl Links {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Link>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn record_process(&self, member: u64, disk_state: Bytes) {
        self.lock().entry(member).or_default().process = Some(disk_state);
    }

    pub(super) fn record_visitor(&self, member: u64, disk_state: Bytes) {
        self.lock().entry(member).or_default().visitor = Some((disk_state, Instant::now()));
    }

    pub(super) fn record_duplicate(&self, member: u64, address: SocketAddr) {
        self.lock().entry(member).or_default().duplicate = Some((address, Instant::now()));
    }

    pub(super) fn record_success(&self, member: u64) {
        self.lock().entry(member).or_default().failure = None;
    }

    pub(super) fn record_failure(&self, peer: &Peer, failure: LinkFailure) {
        let mut links = self.lock();
        let known = &mut links.entry(peer.id).or_default().failure;
        // A member exits when its disk is refused.
        if matches!((&*known, &failure), (Some(LinkFailure::OldDisk(_)), LinkFailure::NoResponse)) {
            return;
        }
        let is_new = !matches!(known, Some(LinkFailure::Dns(_)));
        if let (true, LinkFailure::Dns(reason)) = (is_new, known.insert(failure)) {
            tracing::warn!(%peer, reason, "peer.dns: the DNS lookup of a member has failed");
        }
    }

    /// Where a process is, if that is known without a probe.
    pub(super) fn origin(&self, member: u64, disk_state: &Bytes) -> Option<Origin> {
        let links = self.lock();
        let link = links.get(&member)?;
        if link.process.as_ref() == Some(disk_state) {
            return Some(Origin::MemberAddress);
        }
        let (visitor, at) = link.visitor.as_ref()?;
        (visitor == disk_state && at.elapsed() < PROBE_VALID_FOR).then_some(Origin::Elsewhere)
    }

    pub(super) fn process(&self, member: u64) -> Option<Bytes> {
        self.lock().get(&member)?.process.clone()
    }

    pub(super) fn failure(&self, member: u64) -> Option<LinkFailure> {
        self.lock().get(&member)?.failure.clone()
    }

    pub(super) fn duplicates(&self) -> BTreeMap<u64, SocketAddr> {
        let recent = |(member, link): (&u64, &Link)| {
            let (address, at) = link.duplicate?;
            (at.elapsed() < DUPLICATE_REPORTED_FOR).then_some((*member, address))
        };
        self.lock().iter().filter_map(recent).collect()
    }

    pub(super) fn retain(&self, is_member: impl Fn(u64) -> bool) {
        self.lock().retain(|member, _| is_member(*member));
    }
}
