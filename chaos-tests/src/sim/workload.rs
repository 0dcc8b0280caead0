//! The workloads of the simulation. They are separate so that a change to one does not alter the seeds of another.

use std::time::Duration;

use clap::ValueEnum;
use serde::Serialize;

/// What the clients of a simulation do.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Workload {
    /// Read and write secrets.
    Secrets,
    /// Also change policy, undo changes, destroy values, watch events and query past states.
    Journal,
    /// As journal, but changes are staged in several entries, between which other writes are committed.
    Staged,
    /// Read and write secrets while two sites are switched and promoted.
    Sites,
    /// Let the jobs delete old data and renew certificates while clocks go wrong.
    Jobs,
}

impl Workload {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Secrets => "secrets",
            Self::Journal => "journal",
            Self::Staged => "staged",
            Self::Sites => "sites",
            Self::Jobs => "jobs",
        }
    }

    /// Enough secrets for all writes of a simulation.
    pub(super) fn secret_count(self) -> usize {
        match self {
            Self::Secrets => 120,
            Self::Journal | Self::Staged | Self::Sites => 16,
            Self::Jobs => 1,
        }
    }

    /// Scales the schedule of faults. The checks of the journal are expensive, so it gets as many faults in less time.
    pub(super) fn scaled(self, milliseconds: u64) -> Duration {
        Duration::from_millis(match self {
            Self::Secrets | Self::Jobs => milliseconds,
            Self::Journal | Self::Staged | Self::Sites => milliseconds / 5,
        })
    }
}
