//! The sizes of a run.

use clap::value_parser;
use serde::Serialize;

/// How much is measured.
#[derive(Debug, Clone, Copy, clap::Args, Serialize)]
pub struct Sizes {
    /// Number of events whose latency is measured.
    #[arg(long, default_value_t = 500, value_parser = value_parser!(u16).range(1..))]
    pub events: u16,
    /// Number of idle streams.
    #[arg(long, default_value_t = 2000, value_parser = value_parser!(u16).range(1..=4000))]
    pub streams: u16,
    /// Number of clients that write during the rounds with and without streams.
    #[arg(long, default_value_t = 64, value_parser = value_parser!(u16).range(1..=1024))]
    pub clients: u16,
    /// Number of policy loads. Each declares 100 variables.
    #[arg(long, default_value_t = 1000)]
    pub loads: u16,
    /// Number of rounds for each measurement.
    #[arg(long, default_value_t = 8, value_parser = value_parser!(u8).range(1..=20))]
    pub rounds: u8,
}
