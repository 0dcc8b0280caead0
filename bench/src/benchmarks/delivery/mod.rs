//! Measures the ways in which secrets reach applications. Each part starts its own servers.

mod leases;
mod preload;
mod sizes;
mod startup;
mod throughput;

use std::path::Path;

use clap::ValueEnum;

pub use self::sizes::Sizes;
use crate::error::BenchError;
use crate::report::Provenance;
use crate::report::figures::{Figure, FigureReport};
use crate::util::scratch::ScratchDir;

/// A part of the benchmark.
#[derive(Debug, Clone, Copy, ValueEnum)]
pub enum Part {
    /// KV reads, compared with OpenBao.
    Kv,
    /// PostgreSQL credentials, compared with OpenBao.
    Credentials,
    /// Memory and failover time with many leases.
    Leases,
    /// The time that `conclave run` adds to the start of a program.
    Run,
}

/// Measures the given parts, or all if there are none, and reports progress through `say`.
///
/// # Errors
/// Any error of a server, and any request that fails.
pub async fn run(
    parts: &[Part],
    sizes: Sizes,
    server: Option<&Path>,
    scratch: &ScratchDir,
    say: impl Fn(&str),
) -> Result<FigureReport<Sizes>, BenchError> {
    let (provenance, mut figures) = (Provenance::now(), Vec::new());
    for part in if parts.is_empty() { Part::value_variants() } else { parts } {
        let measured = match part {
            Part::Kv => throughput::KV.measure(sizes, server, scratch, &say).await?,
            Part::Credentials => {
                throughput::CREDENTIALS.measure(sizes, server, scratch, &say).await?
            }
            Part::Leases => Box::pin(leases::measure(sizes, server, scratch, &say)).await?,
            Part::Run => startup::measure(sizes, server, scratch).await?,
        };
        measured.iter().map(Figure::line).for_each(|line| say(&line));
        figures.extend(measured);
    }
    Ok(FigureReport { provenance, sizes, figures })
}
