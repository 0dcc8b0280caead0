//! Counts the exposed secrets in the background, so that no status request or scrape has to.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::admin::exposure::Filter;
use crate::running_node::{RunningNode, exposure};

const PAUSE_MIN: Duration = Duration::from_secs(10);
/// Limits the scans to one percent of a core, however large the state is.
const PAUSE_PER_SCAN_TIME: u32 = 100;

/// Runs as long as the node.
pub async fn count_exposed_secrets(node: Arc<RunningNode>) {
    loop {
        let started = Instant::now();
        if node.core.state.read(|view| view.state.compromise().is_some())
            && node.core.keys.cipher().is_some()
            && let Err(failure) = exposure::scan(&node, &Filter::default(), drop)
        {
            tracing::warn!(%failure, "keys.exposed failed; will retry");
        }
        sleep(PAUSE_MIN.max(started.elapsed() * PAUSE_PER_SCAN_TIME)).await;
    }
}
