//! Limits how many certificates a node issues: by time, or at the same time. Who is too early waits for
//! half a second.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use conclave_api_core::pki::port::CaError;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep_until};

use super::settings::CaSettings;

/// How long a request waits for its turn.
const WAIT_MAX: Duration = Duration::from_millis(500);

/// The limits of one node.
pub(super) struct RateLimit {
    /// When the next certificate may be issued.
    next: Mutex<Option<Instant>>,
    places: Mutex<(u32, Arc<Semaphore>)>,
}

impl Default for RateLimit {
    fn default() -> Self {
        Self { next: Mutex::default(), places: Mutex::new((0, Arc::new(Semaphore::new(0)))) }
    }
}

impl RateLimit {
    /// Waits for a turn. Keep the permit until the certificate is signed.
    pub(super) async fn wait(
        &self,
        settings: &CaSettings,
    ) -> Result<Option<OwnedSemaphorePermit>, CaError> {
        if settings.per_second > 0.0 {
            let turn = self.turn(Duration::from_secs_f64(1.0 / settings.per_second))?;
            sleep_until(turn).await;
            return Ok(None);
        }
        if settings.concurrent == 0 {
            return Ok(None);
        }
        let places = {
            let mut places = self.places.lock().unwrap_or_else(PoisonError::into_inner);
            if places.0 != settings.concurrent {
                let count = usize::try_from(settings.concurrent).unwrap_or(usize::MAX);
                *places = (settings.concurrent, Arc::new(Semaphore::new(count)));
            }
            places.1.clone()
        };
        match tokio::time::timeout(WAIT_MAX, places.acquire_owned()).await {
            Ok(Ok(permit)) => Ok(Some(permit)),
            Ok(Err(_)) | Err(_) => Err(CaError::RateLimited),
        }
    }

    /// Takes the next free moment, if it is near.
    fn turn(&self, interval: Duration) -> Result<Instant, CaError> {
        let now = Instant::now();
        let mut next = self.next.lock().unwrap_or_else(PoisonError::into_inner);
        let turn = next.map_or(now, |next| next.max(now));
        if turn > now + WAIT_MAX {
            return Err(CaError::RateLimited);
        }
        *next = Some(turn + interval);
        Ok(turn)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn certificates_beyond_the_rate_wait_half_a_second_or_are_refused() {
        let settings = json!({"CSRMaxPerSecond": 4});
        let settings = CaSettings::parse(settings.as_object().unwrap()).unwrap();
        let limit = RateLimit::default();
        let start = Instant::now();
        for waited in [0, 250, 500] {
            limit.wait(&settings).await.unwrap();
            assert_eq!(start.elapsed().as_millis(), waited);
        }
        let burst =
            [limit.turn(Duration::from_millis(250)), limit.turn(Duration::from_millis(250))];
        assert!(burst.iter().all(Result::is_ok));
        assert_eq!(limit.turn(Duration::from_millis(250)), Err(CaError::RateLimited));
    }
}
