//! The sizes of a run.

use clap::value_parser;
use serde::Serialize;

/// How much is measured.
#[derive(Debug, Clone, Copy, clap::Args, Serialize)]
pub struct Sizes {
    /// Length of each throughput measurement in seconds.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u8).range(1..=40))]
    pub seconds: u8,
    /// Number of rounds for each comparison with OpenBao.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u8).range(1..=20))]
    pub rounds: u8,
    /// Number of connections, with one request in flight on each.
    #[arg(long, default_value_t = 64, value_parser = value_parser!(u16).range(1..=1024))]
    pub clients: u16,
    /// Number of leases.
    #[arg(long, default_value_t = 100_000, value_parser = value_parser!(u32).range(1..=1_000_000))]
    pub leases: u32,
    /// Number of failovers with and without the leases.
    #[arg(long, default_value_t = 7, value_parser = value_parser!(u8).range(1..=20))]
    pub failovers: u8,
    /// Number of secrets that `conclave run` fetches.
    #[arg(long, default_value_t = 50, value_parser = value_parser!(u16).range(1..=1000))]
    pub secrets: u16,
}
