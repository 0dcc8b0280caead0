//! Decides how often a change is planned again if others change what it has read.

use conclave_api_core::services::Services;
use tokio::time::Instant;

const ATTEMPTS_MIN: usize = 8;

/// Yields once for each attempt. Each conflict means that another change has succeeded, so a crowd of conflicting changes
/// gets through one by one, for as long as the setting allows.
pub(crate) fn attempts(services: &Services) -> impl Iterator<Item = usize> + use<> {
    let end = Instant::now() + services.settings().policy_wait_max;
    (0..usize::MAX).take_while(move |number| *number < ATTEMPTS_MIN || Instant::now() < end)
}
