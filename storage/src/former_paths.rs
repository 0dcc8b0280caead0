//! The paths that the public modules had in earlier releases.

pub use crate::datadir::{damage, marker};
pub use crate::disk::sim as sim_disk;
pub use crate::engine::rocks;
pub use crate::state::{scrub, sites};
