//! Measures the event stream and queries about the past, in a cluster of three voters and a follower.

mod past;
mod session;
mod sizes;
mod streams;

use std::path::Path;

use self::session::Session;
pub use self::sizes::Sizes;
use crate::error::BenchError;
use crate::report::figures::Figure;
use crate::servers::conclave::start_with_followers;
use crate::util::scratch::ScratchDir;

/// Measures all figures, and reports progress through `say`.
///
/// # Errors
/// Any error of the cluster, any request that fails, and any event that does not arrive.
pub async fn run(
    sizes: Sizes,
    server: Option<&Path>,
    scratch: &ScratchDir,
    say: impl Fn(String),
) -> Result<Vec<Figure>, BenchError> {
    let (cluster, leader) = start_with_followers(1, server, scratch).await?;
    let report = async {
        let session = Session::start(&cluster, leader).await?;
        let mut figures = Vec::new();
        let mut record = |new: Vec<Figure>| {
            new.iter().map(Figure::line).for_each(&say);
            figures.extend(new);
        };
        record(streams::latency(&session, sizes).await?);
        record(streams::idle_cost(&session, sizes).await?);
        record(past::access(&session, sizes).await?);
        Ok(figures)
    };
    let report = report.await;
    cluster.stop().await;
    report
}
