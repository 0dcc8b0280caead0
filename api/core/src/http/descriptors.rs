//! Divides the process's file descriptors, so that clients cannot take those that the databases need.

use std::sync::atomic::{AtomicUsize, Ordering};

use rustix::process::{Resource, getrlimit};

use super::limits::CONNECTIONS_MAX;

/// For the tables of both databases, snapshots, and outgoing connections.
const RESERVED: usize = 1280;
/// With this limit, the API can have [`CONNECTIONS_MAX`] connections.
pub const LIMIT_RECOMMENDED: usize = RESERVED + CONNECTIONS_MAX.div_ceil(6) * 8;

static FULL_LISTENERS: AtomicUsize = AtomicUsize::new(0);

/// The soft limit on open files.
pub fn limit() -> usize {
    let soft = getrlimit(Resource::Nofile).current;
    soft.and_then(|soft| usize::try_from(soft).ok()).unwrap_or(usize::MAX)
}

/// Whether the databases alone can exhaust this limit.
pub fn is_too_low(limit: usize) -> bool {
    limit < RESERVED + RESERVED / 3
}

/// The connections that a listener may have. The API gets six eighths, and health checks and CRLs one each.
pub fn connections_max(limit: usize, is_api: bool) -> usize {
    let eighth = limit.saturating_sub(RESERVED).max(limit / 4) / 8;
    (eighth * if is_api { 6 } else { 1 }).clamp(1, CONNECTIONS_MAX)
}

/// Whether a listener has as many connections as it may.
pub fn is_at_connection_limit() -> bool {
    FULL_LISTENERS.load(Ordering::Relaxed) > 0
}

/// Marks a listener as full until it is dropped.
pub(super) struct FullListener(());

impl FullListener {
    pub(super) fn new() -> Self {
        FULL_LISTENERS.fetch_add(1, Ordering::Relaxed);
        Self(())
    }
}

impl Drop for FullListener {
    fn drop(&mut self) {
        FULL_LISTENERS.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listeners_together_leave_the_reserve_or_three_quarters_of_a_low_limit() {
        for limit in [256, 1024, 2048, 4096, 65_536, usize::MAX] {
            let used = connections_max(limit, true) + 2 * connections_max(limit, false);
            assert!(limit - used >= RESERVED.min(limit / 4 * 3), "{limit}");
        }
        assert_eq!(connections_max(LIMIT_RECOMMENDED, true), CONNECTIONS_MAX);
    }
}
