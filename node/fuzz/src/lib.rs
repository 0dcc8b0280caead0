//! Fuzz targets for the parsers of untrusted input. Each one calls a parser and asserts properties of the result.
//!
//! `run.sh` runs a target under libFuzzer. `tests/seeded` runs all of them on seeded random inputs.

#![expect(clippy::expect_used, reason = "a target reports a broken property by panicking")]

mod seeds;
mod target;
mod targets;

pub use target::Target;
pub use targets::TARGETS;
