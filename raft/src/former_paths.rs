//! The paths that the public modules had in earlier releases.

pub use crate::node::{metrics, resume, status};
pub use crate::testing::message_kind;
#[cfg(feature = "simulation")]
pub use crate::testing::sim;
pub use crate::transport::{members, service};
