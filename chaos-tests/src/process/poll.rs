//! Waits for a condition.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::process::command::HarnessError;

/// Pause between two checks.
const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// Repeats `check` until it succeeds.
///
/// # Errors
/// The last error of `check`, when it has not succeeded within `max_wait`.
pub(crate) async fn poll_until<T>(
    max_wait: Duration,
    mut check: impl AsyncFnMut() -> Result<T, HarnessError>,
) -> Result<T, HarnessError> {
    let start = Instant::now();
    loop {
        match check().await {
            Ok(found) => return Ok(found),
            Err(error) if start.elapsed() > max_wait => {
                return Err(HarnessError(format!("after {max_wait:?}: {error}")));
            }
            Err(_) => sleep(POLL_INTERVAL).await,
        }
    }
}
