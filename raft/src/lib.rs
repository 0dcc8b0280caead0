//! Consensus: a replicated log of opaque commands, and the connections between the nodes. The only crate
//! that uses openraft (here called the engine) and QUIC.
//!
//! Start with [`RaftHandle`]. Each module uses only those above it in this table.
//!
//! | Module | Contents |
//! |---|---|
//! | [`error`] | The errors, grouped by what the caller can do about them |
//! | [`wire`] | The messages between nodes, by version |
//! | [`config`] | Timings and limits |
//! | `engine` | The types, runtime and clock of the engine |
//! | [`transport`] | QUIC with mutual TLS, the member list that admits peers, and calls that are not part of consensus |
//! | [`timeline`] | The fence between a promoted site and the old one |
//! | `adapter` | The engine's traits, implemented over our storage and transport |
//! | [`node`] | The shared state of a running member: its status, staleness and isolation |
//! | `requests` | Proposals and read barriers |
//! | [`handle`] | The API for other crates, including membership changes |
//! | `tasks` | Background tasks, such as heartbeats, crash detection and the purging of the log |
//! | [`sites`] | The switch and promotion of sites |
//! | `server` | The handlers of requests from peers, which check what each peer may do |
//! | `start` | Starting a member, and turning one node's disk into a new cluster |
//! | [`testing`] | Whole clusters in one thread (feature `simulation`), and the decoders for fuzz targets |
//!
//! Invariants: nothing is acknowledged before a majority has it on disk; a linearizable read is served only
//! if the leadership was confirmed after the read arrived; a peer must prove its node key; log indexes
//! start at 1 outside the engine.
//!
//! The log and the messages have formats of our own, so an update of openraft changes neither.

mod adapter;
pub mod config;
mod engine;
pub mod error;
mod former_paths;
pub mod handle;
pub mod node;
mod repair;
mod requests;
mod server;
pub mod sites;
mod start;
mod tasks;
pub mod testing;
pub mod timeline;
pub mod transport;
pub mod wire;

pub use adapter::FatalErrorHook;
pub use adapter::disk_timer::DiskLatency;
pub use adapter::replay::apply_committed;
pub use config::{Config, ConfigError};
pub use error::{CallError, ChangeError, ProposeError, ReadError, StorageError};
pub use handle::RaftHandle;
pub use handle::scrub::ScrubError;
pub use handle::staging::PREPARE_TIME_MAX;
pub use node::conflict::LOG_CONFLICT;
pub use node::staleness::Majority;
pub use node::status::{MemberStatus, NodeState, NodeStatus};
pub use node::waiting::CommittedCommand;
pub use node::{CommandCheck, Leadership};
pub use repair::repair;
pub use requests::proposal_group::ProposalGroup;
pub use start::reinitialize::{reinitialize, retired_by};
pub use start::{NodeParts, StartError};
pub use tasks::cadence::Cadence;
pub use tasks::election_floor::SKIPPED_TERMS;
pub use timeline::INDEX_GAP;
pub use transport::members::{MemberList, Members};
pub use transport::service::{Service, ServiceError};
pub use transport::{
    AdmissionError, Identity, Lane, NodeKey, Peer, PeerIdentity, PeerKind, PeerServer, Pipe,
    Priority, Quic, QuicError, QuicSettings, RefusedOperation, RefusedPeer, Tls, TlsError,
    TlsMaterial, Transport, join_call,
};
pub use wire::SERVICE_JOIN;
pub use wire::Versions;
pub use wire::node_info::{KnownMember, NodeInfo, NodeRole};

#[doc(hidden)]
pub use former_paths::*;
