//! A seeded generator of every command of the log, for property tests, recorded logs and simulated clients. It must
//! not know about storage, Raft or clocks.
//!
//! [`Generator`] runs the scripts of each [`Feature`]. A script is a short sequence of steps, and a step derives one
//! command from the current state, so most commands are valid. The generator then gives some of them another actor,
//! delays them until they are stale, or repeats them.
//!
//! Invariants: the same seed, states and times produce the same commands; no command requires a higher feature level
//! than the state has. Sealed values and certificates are placeholders, because the log never opens them.

#![expect(clippy::expect_used, reason = "an invalid constant is a mistake in a script")]

mod context;
mod features;
mod generator;
mod names;
mod random;
mod script;

pub use features::Feature;
pub use features::cases::{CASES, Case};
pub use generator::Generator;
pub use names::{command_name, command_names, wrapper_name};
pub use random::Random;

/// The newest feature level of each release.
pub fn released_levels() -> Vec<u32> {
    conclave_domain::model::feature_level::RELEASED.iter().map(|(level, _)| *level).collect()
}
