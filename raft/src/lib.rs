//! Consensus: a replicated log of opaque commands, and the connections between the nodes. The only crate
//! that uses openraft (here called the engine) and QUIC.
//!
//! Modules:
//!
//! - [`handle`]: the API for other crates: proposals, read barriers, leadership, status. `member_changes` is
//!   the part of it that changes the members. `start` starts a member.
//! - `node`: the state of a running member, which its handle, its background tasks and `server` share.
//! - [`config`], [`status`], [`error`]: settings, status reports and errors.
//! - [`transport`]: frames between nodes, over QUIC with mutual TLS. Each end proves its node key.
//! - [`members`]: the member list that every connection is checked against.
//! - [`service`]: calls between nodes that are not part of consensus.
//! - [`wire`]: the messages between nodes, by version.
//! - `propose`: forwards proposals to the leader and batches them. `read_barrier`: shared read barriers.
//!   `waiting`: the proposals and reads that wait for them. `confirmation`: asks a majority for its term.
//! - `server`: answers requests of peers and checks what they may do.
//! - `staleness`: the staleness of the state, which `sync_check` measures.
//! - `discovery`: finds the current members after a long outage. `retention`: when to build snapshots and
//!   purge the log. `watchers`: small tasks that follow the engine. `cadence`: lets periodic tasks wake up together.
//! - `isolation`: whether this node has lost its leader, or has been removed; `removal` has the evidence.
//! - [`resume`]: lets a follower serve after a restart without a leader.
//! - [`sites`]: switches and promotes sites, with `site_state`. [`timeline`]: keeps a promoted site and the old one apart.
//! - `crash_detection`: starts an election early when the leader's process has ended.
//! - `heartbeats`: triggers a leader's heartbeats.
//! - `slow_disk`: throttles entries while flushes are behind, and gives up leadership when a sync hangs.
//! - `disk_state`: detects old copies of a disk. `reinitialize`: turns one node's disk into a new cluster.
//! - `adapter`, `types`, `runtime`: openraft's traits over our storage and transport. `clock`: the engine's
//!   time, which runs slower if voters are far apart; `round_trips` measures that.
//! - `sim` (feature `simulation`): whole clusters in one thread, with simulated time and failures.
//!   `watch`: a watch channel that wakes its waiters in order, so that a seed determines everything.
//!
//! Invariants: nothing is acknowledged before a majority has it on disk; a linearizable read is served only
//! if the leadership was confirmed after the read arrived; a peer must prove its node key; log indexes
//! start at 1 outside the engine.
//!
//! The log and the messages have formats of our own, so an update of openraft changes neither.

mod adapter;
mod cadence;
mod clock;
mod codec;
pub mod config;
mod confirmation;
mod crash_detection;
mod discovery;
mod disk_state;
pub mod error;
pub mod handle;
mod heartbeats;
mod isolation;
mod member_changes;
pub mod members;
pub mod message_kind;
pub mod metrics;
mod node;
mod node_info;
mod pacer;
mod proposal_group;
mod propose;
mod quorum;
mod read_barrier;
mod reinitialize;
mod removal;
pub mod resume;
mod retention;
mod round_trips;
mod runtime;
mod scrub;
mod server;
pub mod service;
#[cfg(feature = "simulation")]
pub mod sim;
mod site_state;
pub mod sites;
mod slow_disk;
mod staging;
mod staleness;
mod start;
pub mod status;
mod step_down;
mod sync_check;
pub mod timeline;
pub mod transport;
mod types;
mod waiting;
#[cfg(feature = "simulation")]
mod watch;
mod watchers;
pub mod wire;

pub use adapter::FatalErrorHook;
pub use adapter::replay::apply_committed;
pub use cadence::Cadence;
pub use config::{Config, ConfigError};
pub use error::{CallError, ChangeError, ProposeError, ReadError, StorageError};
pub use handle::RaftHandle;
pub use members::{MemberList, Members};
pub use node::{CommandCheck, Leadership};
pub use node_info::{KnownMember, NodeInfo, NodeRole};
pub use proposal_group::ProposalGroup;
pub use reinitialize::{reinitialize, retired_by};
pub use scrub::ScrubError;
pub use service::{Service, ServiceError};
pub use staging::PREPARE_TIME_MAX;
pub use staleness::Majority;
pub use start::{NodeParts, StartError};
pub use status::{MemberStatus, NodeState, NodeStatus};
pub use timeline::INDEX_GAP;
pub use transport::{
    AdmissionError, Identity, Lane, NodeKey, Peer, PeerIdentity, PeerKind, PeerServer, Pipe,
    Priority, Quic, QuicError, QuicSettings, RefusedOperation, RefusedPeer, Tls, TlsError,
    TlsMaterial, Transport, join_call,
};
pub use waiting::CommittedCommand;
pub use wire::SERVICE_JOIN;
pub use wire::Versions;
