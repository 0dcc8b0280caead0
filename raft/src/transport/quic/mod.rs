//! The QUIC transport: one endpoint per node, one connection for each peer and lane.
//!
//! ```text
//! dial ─▶ mutual TLS 1.3 ─▶ hello / proof on the first stream ─▶ ready
//! ready ─▶ closed by the peer, after several timeouts in a row, or because the peer was removed
//! ```
//!
//! The first byte of a stream is 1 for a single request and response, or 2 for a pipe. Frames
//! follow. A dial continues in the background when its caller has timed out, so that it can succeed
//! over long and lossy links. A connection without a client certificate carries one `inquiry`, and nothing else.

mod accept;
mod congestion;
mod dial;
mod endpoint;
mod frames;
mod inquiry;
mod join;
mod links;
mod notice;
mod origin;
mod presence;
mod settings;
mod slot;
mod socket;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use quinn::Connection;
use tokio::time::Instant;

use super::identity::{Identity, UnverifiedIdentity};
use super::interface::{LinkFailure, PathStats, PeerServer, Pipe, Question, Transport};
use super::members::Members;
use super::peer::{Lane, Peer, Priority};
use super::tls::{Tls, negotiated_version};
use crate::error::CallError;
use endpoint::{QuicEndpoint, ServedNode, code};
use slot::{ConnectionSlot, SlotState};

pub use endpoint::QuicError;
pub use join::join_call;
pub use notice::{notice_call, retire_call};
pub use presence::is_listening;
pub use settings::QuicSettings;

/// The QUIC transport. Clones share the endpoint.
#[derive(Clone)]
pub struct Quic(Arc<QuicEndpoint>);

impl Quic {
    /// Binds the endpoint. Peers are accepted after [`Transport::serve`].
    ///
    /// # Errors
    /// [`QuicError`].
    pub fn bind(settings: QuicSettings, tls: &Tls, identity: Identity) -> Result<Self, QuicError> {
        Ok(Self(QuicEndpoint::bind(settings, tls, identity)?))
    }
}

/// Longer requests could fill the send buffer of the connection that heartbeats and read barriers use.
const CONTROL_BYTES_MAX: usize = 16 * 1024;

impl Transport for Quic {
    fn serve(&self, server: Arc<dyn PeerServer>, members: Arc<Members>, disk_state: Bytes) {
        let inner = &self.0;
        let identity = Identity { disk_state, ..(**inner.identity.load()).clone() };
        inner.identity.store(Arc::new(identity));
        let changes = members.changes();
        if inner.node.set(ServedNode { server, members }).is_err() {
            tracing::error!("the transport was started twice");
            return;
        }
        drop(tokio::spawn(Arc::clone(inner).accept_all()));
        drop(tokio::spawn(accept::watch_removed_members(Arc::downgrade(inner), changes)));
    }

    fn call(
        &self,
        to: &Peer,
        priority: Priority,
        request: Bytes,
        within: Duration,
    ) -> BoxFuture<'static, Result<Bytes, CallError>> {
        let lane = match priority {
            Priority::Bulk => Lane::Snapshot,
            _ if request.len() > CONTROL_BYTES_MAX => Lane::Append,
            Priority::Low | Priority::Normal | Priority::High => Lane::Control,
        };
        Box::pin(Arc::clone(&self.0).call(to.clone(), lane, priority, request, within))
    }

    fn open(&self, to: &Peer, lane: Lane) -> BoxFuture<'static, Result<Pipe, CallError>> {
        Box::pin(Arc::clone(&self.0).open(to.clone(), lane))
    }

    fn take_refusal(&self, peer: u64) -> Option<Instant> {
        self.0.socket.take_refusal(peer)
    }

    fn link_failure(&self, member: u64) -> Option<LinkFailure> {
        let is_open = |slot: &ConnectionSlot| matches!(&*slot.state.borrow(), SlotState::Ready(one) if one.close_reason().is_none());
        let is_connected = self.0.outgoing().iter().any(|((peer, lane), slot)| {
            (peer.id, *lane) == (member, Lane::Control) && is_open(slot)
        });
        self.0.links.failure(member).filter(|_| !is_connected)
    }

    fn duplicates(&self) -> BTreeMap<u64, SocketAddr> {
        self.0.links.duplicates()
    }

    fn round_trips(&self) -> BTreeMap<u64, Duration> {
        let mut shortest = BTreeMap::new();
        let mut note = |id: u64, connection: &Connection| {
            let round_trip = connection.rtt();
            let known = shortest.entry(id).or_insert(round_trip);
            *known = round_trip.min(*known);
        };
        for ((peer, _), slot) in self.0.outgoing().iter() {
            if let SlotState::Ready(connection) = &*slot.state.borrow() {
                note(peer.id, connection);
            }
        }
        for (id, connection) in self.0.incoming().values() {
            note(*id, connection);
        }
        shortest
    }

    fn versions(&self) -> BTreeMap<u64, u8> {
        let dialled = self.0.outgoing();
        let ready = dialled.iter().filter_map(|((peer, _), slot)| match &*slot.state.borrow() {
            SlotState::Ready(connection) => Some((peer.id, negotiated_version(connection)?)),
            SlotState::Idle | SlotState::Dialling | SlotState::Failed(_) => None,
        });
        let mut versions: BTreeMap<u64, u8> = ready.collect();
        drop(dialled);
        for (id, connection) in self.0.incoming().values() {
            versions.extend(negotiated_version(connection).map(|version| (*id, version)));
        }
        versions
    }

    fn path_stats(&self, to: &Peer, lane: Lane) -> Option<PathStats> {
        let slot = self.0.outgoing().get(&(to.clone(), lane)).map(Arc::clone)?;
        match &*slot.state.borrow() {
            SlotState::Ready(connection) => {
                let stats = connection.stats();
                Some(PathStats {
                    round_trip: stats.path.rtt,
                    packets_received: stats.udp_rx.datagrams,
                    packets_lost: stats.path.lost_packets,
                })
            }
            SlotState::Idle | SlotState::Dialling | SlotState::Failed(_) => None,
        }
    }

    fn call_address(
        &self,
        address: &str,
        request: Bytes,
        within: Duration,
    ) -> BoxFuture<'static, Vec<(Bytes, UnverifiedIdentity)>> {
        let (inner, address) = (Arc::clone(&self.0), address.to_owned());
        Box::pin(async move {
            let found = inner.resolve(&address).await.unwrap_or_default();
            let calls = found.into_iter().map(|socket_address| {
                let question = inner.call_unknown_peer(socket_address, request.clone());
                async move {
                    match tokio::time::timeout(within, question).await {
                        Ok(Ok(answer)) => return Some(answer),
                        Ok(Err(reason)) => {
                            tracing::debug!(place = %socket_address, %reason, "no response");
                        }
                        Err(_) => {
                            tracing::debug!(place = %socket_address, "this address does not respond");
                        }
                    }
                    None
                }
            });
            futures::future::join_all(calls).await.into_iter().flatten().collect()
        })
    }

    fn identity(&self) -> Option<Identity> {
        Some(Identity::clone(&self.0.identity.load()))
    }

    fn inquire(
        &self,
        to: &Peer,
        question: Question,
    ) -> BoxFuture<'static, Option<(Bytes, [u8; 32])>> {
        let (inner, address) = (Arc::clone(&self.0), to.address.clone());
        Box::pin(async move { inner.inquire(&address, &question).await.ok() })
    }

    fn record_timeout(&self, to: &Peer, lane: Lane) {
        let slot = self.0.outgoing().get(&(to.clone(), lane)).map(Arc::clone);
        if let Some(slot) = slot
            && slot.record_timeout()
        {
            tracing::debug!(peer = %to, ?lane, "no packets from the peer; reconnecting");
            slot.close(code::SILENT, b"silent");
        }
    }

    fn close(&self) -> BoxFuture<'static, ()> {
        let inner = Arc::clone(&self.0);
        Box::pin(async move { inner.close("shutdown").await })
    }
}
