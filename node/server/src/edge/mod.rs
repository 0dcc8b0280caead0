//! An edge: a server that is not a member, and holds only its [part](conclave_domain::edge) of the cluster's data.
//!
//! It runs the ordinary HTTP API over a state, keys and an audit spool of its own. It has no Raft node, so in place of a
//! member's jobs it has three loops, each of which calls any member over HTTPS:
//!
//! | Loop | Keeps up to date |
//! |---|---|
//! | `sync` | The copy of the part |
//! | `reporting` | The audit chain, and the edge's status in the cluster |
//! | `upkeep` | The certificate and the trusted roots; it also looks after the disk |

mod freshness;
pub mod join;
mod link;
mod node;
mod progress;
mod proposer;
mod reporting;
mod run;
mod sync;
mod upkeep;

pub(crate) use self::run::run;
