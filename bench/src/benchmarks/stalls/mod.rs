//! Measures how long costly reads and dry runs delay writes, in a cluster of three voters.
//!
//! The requests go to the leader, while one client writes a secret through a standby.
//!
//! - `cases`: the requests; `policies`: the data that they work on
//! - `session`: prepares the cluster and times the requests; `writer`: the steady writer
//! - `report`: the results and their limits
//! - [`policy_load`]: a separate workload, in which a large policy is applied

mod cases;
mod error;
mod policies;
pub mod policy_load;
mod report;
mod session;
pub(crate) mod writer;

use std::path::Path;

use self::policies::Sizes;
pub use self::report::{CaseResult, StallReport};
use self::session::Session;
use crate::error::BenchError;
use crate::report::Provenance;
use crate::servers::conclave::start_mesh_cluster;
use crate::util::scratch::ScratchDir;

/// Measures all cases with data that grows with `scale`, and reports progress through `say`.
///
/// # Errors
/// Any error of the cluster, and any request that fails.
pub async fn run(
    scale: usize,
    server: Option<&Path>,
    scratch: &ScratchDir,
    say: impl Fn(String),
) -> Result<StallReport, BenchError> {
    let provenance = Provenance::now();
    let (cluster, leader) = start_mesh_cluster(server, scratch).await?;
    let report = async {
        let mut session = Session::start(&cluster, leader, &say).await?;
        cases::measure_all(&mut session, Sizes::at(scale)).await?;
        Ok(session.into_report(provenance, scale))
    };
    let report = report.await;
    cluster.stop().await;
    report
}
