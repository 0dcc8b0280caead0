//! What a node expects of its transport ([`Transport`]), and the transport of its node ([`PeerServer`]).

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::identity::{Identity, UnverifiedIdentity};
use super::members::Members;
use super::peer::{Lane, Peer, PeerIdentity, Priority, RefusedPeer};
use crate::error::CallError;

/// An ordered, bidirectional stream of frames. Dropping one half closes it.
#[derive(Debug)]
pub struct Pipe {
    /// Frames to the peer. A full channel is the backpressure of a slow peer.
    pub outgoing: mpsc::Sender<Bytes>,
    /// Frames from the peer. Nothing follows an error.
    pub incoming: mpsc::Receiver<Result<Bytes, CallError>>,
}

impl Pipe {
    /// Number of frames buffered in each direction.
    pub const DEPTH: usize = 16;
}

/// Statistics of a connection to a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PathStats {
    /// The round-trip time.
    pub round_trip: Duration,
    /// Number of packets received. While it increases, the peer is alive.
    pub packets_received: u64,
    /// Number of packets that QUIC has declared lost, without probes for the path's MTU.
    pub packets_lost: u64,
}

/// Why an authenticated member is refused; the text is sent to it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AdmissionError {
    /// It has an old copy of its disk, or another disk. It must stop.
    #[error("{0}")]
    Disk(String),
    /// Its disk state could not be checked now.
    #[error("{0}")]
    NotChecked(String),
}

/// Where an authenticated member is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// At the address at which this node dials that member, or acting as its voter while nothing responds there.
    MemberAddress,
    /// At another address, so it has moved, or it is a copy.
    Elsewhere,
}

/// Why the last attempt to connect to a member has failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LinkFailure {
    /// Its name could not be resolved.
    Dns(String),
    /// This node has refused its disk state.
    OldDisk(String),
    /// One end has rejected the other's certificate, key or protocol version.
    Handshake(String),
    /// Nothing has responded.
    NoResponse,
}

/// Writes an inquiry, given a value that is unique to its connection and known to both ends.
pub type Question = Box<dyn Fn(&[u8; 32]) -> Bytes + Send + Sync>;

/// Handles what peers send to a node.
pub trait PeerServer: Send + Sync + 'static {
    /// Checks the disk state of an authenticated member; on an error its connection is refused.
    fn admit(
        &self,
        id: u64,
        disk_state: Bytes,
        origin: Origin,
    ) -> BoxFuture<'_, Result<(), AdmissionError>>;

    /// Called when an authenticated peer has refused this node because of its disk state.
    fn on_shut_out(&self, by: PeerIdentity, reason: &str);

    /// Called when a peer has refused this node because it is not in the peer's member list.
    fn on_not_a_member(&self, _peer: u64) {}

    /// Called when the transport has refused a peer.
    fn on_refused(&self, refused: RefusedPeer);

    /// Answers an inquiry of an unauthenticated peer, or refuses it; see [`Transport::inquire`].
    fn answer_inquiry(
        &self,
        _from: Option<SocketAddr>,
        _binding: &[u8; 32],
        _question: &[u8],
    ) -> Option<Bytes> {
        None
    }

    /// Whether a request asks for a binding vote.
    fn is_vote_request(&self, _request: &Bytes) -> bool {
        false
    }

    /// Handles one request.
    fn call(&self, from: PeerIdentity, request: Bytes) -> BoxFuture<'_, Bytes>;

    /// Handles one pipe until it ends.
    fn pipe(&self, from: PeerIdentity, lane: Lane, pipe: Pipe) -> BoxFuture<'_, ()>;
}

/// Connects a node with its peers.
pub trait Transport: Send + Sync + 'static {
    /// Starts to accept peers that are in `members`; `disk_state` is the encoded disk state of this
    /// node. Called once.
    fn serve(&self, server: Arc<dyn PeerServer>, members: Arc<Members>, disk_state: Bytes);

    /// Sends one request and waits for the response.
    fn call(
        &self,
        to: &Peer,
        priority: Priority,
        request: Bytes,
        within: Duration,
    ) -> BoxFuture<'static, Result<Bytes, CallError>>;

    /// Opens a pipe.
    fn open(&self, to: &Peer, lane: Lane) -> BoxFuture<'static, Result<Pipe, CallError>>;

    /// Reports that the peer has missed a deadline on that lane; after several in a row the
    /// connection is replaced.
    fn record_timeout(&self, to: &Peer, lane: Lane);

    /// When the peer's machine first reported, since the last call, that no process has the peer's port. The report
    /// is not authenticated.
    fn take_refusal(&self, _peer: u64) -> Option<Instant> {
        None
    }

    /// Why this node cannot connect to a member; `None` if its last attempt has succeeded.
    fn link_failure(&self, _member: u64) -> Option<LinkFailure> {
        None
    }

    /// The address of each second process that has recently used the identity of a running member, by that member's ID.
    fn duplicates(&self) -> BTreeMap<u64, SocketAddr> {
        BTreeMap::new()
    }

    /// Statistics of the connection to a peer in a lane; `None` without a connection.
    fn path_stats(&self, _to: &Peer, _lane: Lane) -> Option<PathStats> {
        None
    }

    /// The round-trip time to each connected member.
    fn round_trips(&self) -> BTreeMap<u64, Duration> {
        BTreeMap::new()
    }

    /// Sends one request to every voter that answers at an address, without knowing its id, and
    /// returns the responses.
    fn call_address(
        &self,
        _address: &str,
        _request: Bytes,
        _within: Duration,
    ) -> BoxFuture<'static, Vec<(Bytes, UnverifiedIdentity)>> {
        Box::pin(std::future::ready(Vec::new()))
    }

    /// The identity that this node proves to its peers.
    fn identity(&self) -> Option<Identity> {
        None
    }

    /// Sends a question to whichever node has the peer's address, over an encrypted connection on which neither end is
    /// authenticated. Returns the answer, and the value that the question was given. Use a timeout.
    fn inquire(
        &self,
        _to: &Peer,
        _question: Question,
    ) -> BoxFuture<'static, Option<(Bytes, [u8; 32])>> {
        Box::pin(std::future::ready(None))
    }

    /// The protocol version used with each connected member.
    fn versions(&self) -> BTreeMap<u64, u8> {
        BTreeMap::new()
    }

    /// Closes all connections and stops accepting new ones.
    fn close(&self) -> BoxFuture<'static, ()>;
}
