//! Measures edges of a cluster of three voters and a follower.

mod changes;
mod reads;
mod session;
mod sizes;
mod writes;

use std::path::Path;
use std::time::Duration;

use self::session::Session;
pub use self::sizes::Sizes;
use crate::error::BenchError;
use crate::report::figures::Figure;
use crate::servers::conclave::start_with_followers;
use crate::util::scratch::ScratchDir;

/// Measures all figures, and reports progress through `say`.
///
/// # Errors
/// Any request that fails, any change that does not arrive, and any stream that ends.
pub async fn run(
    sizes: Sizes,
    server: Option<&Path>,
    scratch: &ScratchDir,
    say: impl Fn(String),
) -> Result<Vec<Figure>, BenchError> {
    let (cluster, leader) = start_with_followers(1, server, scratch).await?;
    let report = async {
        let session = Session::start(&cluster, leader, sizes).await?;
        let mut figures = Vec::new();
        let mut record = |new: Vec<Figure>| {
            new.iter().map(Figure::line).for_each(&say);
            figures.extend(new);
        };
        // The two names have the same length, because they are a part of the traffic.
        let edge =
            session.start_edge("small", sizes.small, Duration::ZERO, server, scratch).await?;
        let small = changes::traffic(&session, &edge).await?;
        record(reads::compare(&session, &edge).await?);
        edge.stop().await;

        let delay = Duration::from_millis(sizes.delay_ms.into());
        let edge = session.start_edge("large", sizes.large, delay, server, scratch).await?;
        let large = changes::traffic(&session, &edge).await?;
        record(vec![
            Figure::single("bytes for one change, small part", small),
            Figure::single("bytes for one change, large part", large),
            // Numbers in a row have a variable length.
            Figure::single("bytes for one change, ratio of large to small", large / small)
                .below(1.02),
        ]);
        record(changes::latency(&session, &edge).await?);
        edge.stop().await;

        record(writes::cost(&session).await?);
        Ok(figures)
    };
    let report = Box::pin(report).await;
    cluster.stop().await;
    report
}
