//! Runs work at a low processor priority, so that requests go first.

use std::panic::resume_unwind;
use std::thread;

/// Leaves the work a tenth of a busy core. With less, other programs could starve it until the
/// database holds writes back.
const NICENESS: i32 = 10;

/// Runs `work` on a thread of low priority, and waits for it. Threads that it starts inherit the priority.
pub(crate) fn run_in_background<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    let lowered = || {
        // Elsewhere the priority is that of the whole process.
        if cfg!(target_os = "linux")
            && let Err(error) = rustix::process::nice(NICENESS)
        {
            tracing::debug!(%error, "background work keeps the normal priority");
        }
        work()
    };
    thread::scope(|scope| scope.spawn(lowered).join()).unwrap_or_else(|panic| resume_unwind(panic))
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn the_work_gets_a_lower_priority_and_the_caller_keeps_its_own() {
        let niceness = || rustix::process::getpriority_process(None).unwrap();
        let own = niceness();
        assert_eq!(run_in_background(niceness), (own + NICENESS).min(19));
        assert_eq!(niceness(), own);
    }
}
