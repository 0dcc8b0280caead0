//! Transports frames between members. [`quic`] is the real implementation; simulations have their own.
//!
//! A transport authenticates peers (it checks their node keys against [`Members`](crate::transport::members::Members)) and carries
//! opaque frames in lanes. The messages are defined in [`crate::wire`], and [`crate::server`]
//! checks what a peer may do.

pub mod identity;
mod interface;
pub mod members;
pub(crate) mod peer;
pub mod quic;
pub mod service;
pub mod tls;

pub use identity::{Identity, NodeKey, UnverifiedIdentity};
pub use interface::{
    AdmissionError, LinkFailure, Origin, PathStats, PeerServer, Pipe, Question, Transport,
};
pub use peer::{Lane, Peer, PeerIdentity, PeerKind, Priority, RefusedOperation, RefusedPeer};
pub use quic::{Quic, QuicError, QuicSettings, is_listening, join_call, notice_call, retire_call};
pub use tls::{Tls, TlsError, TlsMaterial};
