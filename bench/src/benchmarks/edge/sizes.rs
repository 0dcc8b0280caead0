//! The sizes of a run.

use clap::value_parser;
use serde::Serialize;

/// How much is measured.
#[derive(Debug, Clone, Copy, clap::Args, Serialize)]
pub struct Sizes {
    /// Number of secrets in the small part.
    #[arg(long, default_value_t = 100, value_parser = value_parser!(u32).range(1..=100_000))]
    pub small: u32,
    /// Number of secrets in the large part.
    #[arg(long, default_value_t = 10_000, value_parser = value_parser!(u32).range(1..=100_000))]
    pub large: u32,
    /// Delay of the link in each direction, in milliseconds.
    #[arg(long, default_value_t = 25, value_parser = value_parser!(u16).range(0..=1000))]
    pub delay_ms: u16,
    /// Number of changes whose latency is measured, and of revocations.
    #[arg(long, default_value_t = 100, value_parser = value_parser!(u16).range(1..))]
    pub changes: u16,
    /// Number of connected edges whose parts do not change.
    #[arg(long, default_value_t = 200, value_parser = value_parser!(u16).range(1..=2000))]
    pub edges: u16,
    /// Number of clients that read or write, one request in flight on each.
    #[arg(long, default_value_t = 64, value_parser = value_parser!(u16).range(1..=1024))]
    pub clients: u16,
    /// Number of rounds of reads, and of writes.
    #[arg(long, default_value_t = 6, value_parser = value_parser!(u8).range(1..=20))]
    pub rounds: u8,
}
