//! The workloads of the simulation. They are separate so that a change to one does not alter the seeds of another.

use std::time::Duration;

use clap::ValueEnum;
use conclave_domain::model::feature_level;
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

    /// The feature level from which its invariants apply.
    pub(super) fn level_min(self) -> u32 {
        match self {
            Self::Secrets => 0,
            Self::Journal => feature_level::JOURNAL,
            Self::Staged => feature_level::STAGED_CHANGES,
            Self::Sites => feature_level::SITES,
            Self::Jobs => feature_level::RETENTION_TIME,
        }
    }

    /// How many of a thousand seeds have a tenant. In all of them, it would double the cost of the short workloads.
    pub(super) fn tenant_share(self) -> u64 {
        match self {
            Self::Secrets => 1000,
            Self::Staged => 500,
            Self::Journal | Self::Sites | Self::Jobs => 250,
        }
    }

    /// The longest pause between two requests of the tenant.
    pub(super) fn tenant_pause_max_ms(self) -> u64 {
        match self {
            Self::Staged => 10,
            Self::Journal => 100,
            Self::Secrets | Self::Sites => 250,
            Self::Jobs => 800,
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
