//! Measures how costs grow with the number of resources: 1 k, 10 k, 100 k and 1 M.
//!
//! The first part uses a node's state store in this process; the second sends requests to a cluster of
//! three voters over HTTPS. Each step is measured at every size. Its slope is the exponent of a power law
//! through the first and last value (0: constant, 1: linear), its ratio the last value over the first.

pub mod capacity;
pub mod certificates;
mod cluster;
mod fill;
mod filled;
pub mod folders;
mod policies;
pub(crate) mod steps;
mod store;
pub mod writes;

use std::fmt::Write;
use std::path::Path;

use serde::Serialize;

pub use self::steps::{ScalePoint, StepResult};
use crate::error::BenchError;
use crate::report::Provenance;
use crate::util::scratch::ScratchDir;

/// How far to go.
#[derive(Clone, Copy, Debug)]
pub struct ScaleLimits {
    /// Most secrets in this process.
    pub in_process: usize,
    /// Maximum number of resources in the cluster; 0 skips it.
    pub in_cluster: usize,
}

/// All of them.
#[derive(Debug, Serialize)]
pub struct ScaleReport {
    /// Where and when.
    pub provenance: Provenance,
    /// Measured in this process.
    pub in_process: Vec<StepResult>,
    /// Measured through a cluster.
    pub in_cluster: Vec<StepResult>,
}

/// Measures both parts and reports progress through `say`.
///
/// # Errors
/// Any error of the store or the cluster.
pub async fn run(
    limits: ScaleLimits,
    server: Option<&Path>,
    scratch: &ScratchDir,
    say: impl Fn(String),
) -> Result<ScaleReport, BenchError> {
    let provenance = Provenance::now();
    let in_process = store::run(limits.in_process, &scratch.subdirectory("scale")?, &say)?;
    let in_cluster = if limits.in_cluster == 0 {
        Vec::new()
    } else {
        cluster::run(limits.in_cluster, server, scratch, &say).await?
    };
    Ok(ScaleReport { provenance, in_process, in_cluster })
}

impl ScaleReport {
    /// The report as text.
    pub fn text(&self) -> String {
        let mut text = format!("{} on {}\n", self.provenance.commit, self.provenance.processor);
        for (title, lines) in
            [("in this process", &self.in_process), ("through the cluster", &self.in_cluster)]
        {
            if lines.is_empty() {
                continue;
            }
            // Writing to a string cannot fail.
            let _ = writeln!(
                text,
                "\n{title:<38} {:>6} {:>8} {:>8}  at secrets",
                "unit", "ratio", "slope"
            );
            for line in lines {
                let number =
                    |value: Option<f64>| value.map_or("-".to_owned(), |v| format!("{v:.2}"));
                let _ = write!(
                    text,
                    "{:<38} {:>6} {:>8} {:>8} ",
                    line.step,
                    line.unit,
                    number(line.ratio),
                    number(line.slope)
                );
                for point in &line.points {
                    let _ = write!(
                        text,
                        " {}: {}",
                        format_count(point.secrets),
                        format_value(point.value)
                    );
                }
                text.push('\n');
            }
        }
        text
    }
}

/// 1000 as `1k`, 1000000 as `1M`.
fn format_count(count: usize) -> String {
    match count {
        0..1_000 => count.to_string(),
        1_000..1_000_000 => format!("{}k", count / 1_000),
        _ => format!("{}M", count / 1_000_000),
    }
}

fn format_value(value: f64) -> String {
    if value >= 100.0 { format!("{value:.0}") } else { format!("{value:.2}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scale_run_with_1000_secrets_measures_every_step() {
        let folder = tempfile::tempdir().unwrap();
        let lines = store::run(1_000, folder.path(), &|_| {}).unwrap();
        assert!(lines.len() >= 8, "{lines:?}");
        // What the process holds may not grow at all when others have let go of as much.
        let timed = lines.iter().filter(|line| line.unit != "bytes");
        assert!(timed.flat_map(|line| &line.points).all(|point| point.value > 0.0));
    }
}
