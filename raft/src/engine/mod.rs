//! What openraft is instantiated with: its types, its async runtime and its clock.

pub(crate) mod clock;
pub(crate) mod runtime;
pub(crate) mod types;
#[cfg(feature = "simulation")]
pub(crate) mod watch;
