//! Predicts what a planned change would do, on a copy of the state.

pub mod access_change;
pub mod nesting;
