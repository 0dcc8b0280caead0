//! Short runs of drills and of the simulation. For long runs use the same commands with more
//! trials.

#![expect(clippy::expect_used, reason = "a test that cannot go on has failed")]

#[path = "../support/drill.rs"]
mod drill;
mod drills;
mod follower_restart;
mod scrub;
mod simulation;
