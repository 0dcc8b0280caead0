//! Support for simulations, tests and fuzz targets.

pub mod message_kind;
#[cfg(feature = "simulation")]
pub mod sim;
