//! Bounds what one edge can cost this member, because its key may be stolen.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use conclave_domain::types::id::RoleId;
use tokio::time::Instant;

use crate::error::ApiError;

/// The streams of one edge, including those that a newer one is replacing.
const STREAMS_MAX: usize = 4;
/// What an edge can add to the log, on average and at once.
const BYTES_PER_SECOND: u32 = 256 << 10;
const BURST: Duration = Duration::from_secs(256);

/// The use of this member by each edge.
#[derive(Default)]
pub struct EdgeLimits(Mutex<HashMap<RoleId, Usage>>);

struct Usage {
    newest_stream: Arc<AtomicU64>,
    /// When its writes so far are paid for.
    paid_at: Instant,
}

/// The place of one stream.
pub struct StreamPlace {
    number: u64,
    newest: Arc<AtomicU64>,
}

impl StreamPlace {
    /// Whether the edge has asked for another stream since, so that this one must end.
    pub fn is_replaced(&self) -> bool {
        self.newest.load(Ordering::Relaxed) != self.number
    }
}

impl EdgeLimits {
    /// Replaces the earlier streams of an edge, and refuses the new one while too many of them have not ended.
    pub fn open_stream(&self, edge: &RoleId) -> Result<StreamPlace, ApiError> {
        self.with_usage(edge, |usage| {
            let number = usage.newest_stream.fetch_add(1, Ordering::Relaxed) + 1;
            if Arc::strong_count(&usage.newest_stream) > STREAMS_MAX {
                return Err(ApiError::unavailable(
                    "the earlier streams of this edge have not ended",
                ));
            }
            Ok(StreamPlace { number, newest: Arc::clone(&usage.newest_stream) })
        })
    }

    /// Charges an edge for a write to the log, or refuses it.
    pub fn charge(&self, edge: &RoleId, bytes: usize) -> Result<(), ApiError> {
        let cost = Duration::from_secs(bytes as u64) / BYTES_PER_SECOND;
        self.with_usage(edge, |usage| {
            let now = Instant::now();
            if usage.paid_at > now + BURST {
                return Err(ApiError::unavailable("this edge has exceeded its rate of writes"));
            }
            usage.paid_at = usage.paid_at.max(now) + cost;
            Ok(())
        })
    }

    fn with_usage<T>(&self, edge: &RoleId, work: impl FnOnce(&mut Usage) -> T) -> T {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        if !all.contains_key(edge) {
            all.retain(|_, one| one.paid_at > now || Arc::strong_count(&one.newest_stream) > 1);
        }
        work(
            all.entry(edge.clone())
                .or_insert_with(|| Usage { newest_stream: Arc::default(), paid_at: now }),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn edges() -> [RoleId; 2] {
        ["a:host:one", "a:host:two"].map(|id| id.parse().unwrap())
    }

    #[test]
    fn new_stream_replaces_those_of_the_same_edge_and_waits_for_them_to_end() {
        let (limits, [one, two]) = (EdgeLimits::default(), edges());
        let other = limits.open_stream(&two).unwrap();
        let open: Vec<_> = std::iter::from_fn(|| limits.open_stream(&one).ok()).take(99).collect();
        assert_eq!(open.len(), STREAMS_MAX);
        assert!(open.iter().all(StreamPlace::is_replaced) && !other.is_replaced());
        drop(open);
        assert!(!limits.open_stream(&one).unwrap().is_replaced());
    }

    #[tokio::test(start_paused = true)]
    async fn writes_of_an_edge_slow_down_after_a_burst() {
        let (limits, [one, two]) = (EdgeLimits::default(), edges());
        let mebibytes = || (0..999).take_while(|_| limits.charge(&one, 1 << 20).is_ok()).count();
        assert_eq!(mebibytes(), 65);
        assert!(limits.charge(&two, 1 << 20).is_ok());
        tokio::time::advance(Duration::from_secs(8)).await;
        assert_eq!(mebibytes(), 2);
    }
}
