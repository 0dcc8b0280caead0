//! Copies the [part](conclave_domain::edge) of an edge from a member to the edge.
//!
//! The copy is a set of rows, each known by the digest of its content. An edge names the digests that it has, and the
//! member streams the difference. No position in the log is involved, so another member, a restore and a promotion
//! need no special case.
//!
//! ```text
//! member: state → Tracker → frames ───▶ Replica → state :edge
//! ```

pub mod profile;
pub mod replica;
pub mod tracker;
pub mod wire;
