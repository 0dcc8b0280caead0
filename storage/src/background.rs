//! Runs flushes, compactions and the hashing of snapshots at a lower priority. Otherwise each would take a
//! whole core for a tenth of a second or more, while requests queue up.

use std::panic::resume_unwind;
use std::thread;

/// Added to the niceness of the process. Not the maximum, since writes stall if flushes get no time at all.
const NICENESS: i32 = 10;

/// Runs `work` on a thread of lower priority, and waits for it. Threads that it starts inherit the priority.
pub(crate) fn at_low_priority<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    thread::scope(|scope| {
        let thread = scope.spawn(|| {
            lower_priority();
            work()
        });
        thread.join().unwrap_or_else(|panic| resume_unwind(panic))
    })
}

/// Only on Linux is niceness a property of the thread.
fn lower_priority() {
    if cfg!(target_os = "linux")
        && let Err(error) = rustix::process::nice(NICENESS)
    {
        tracing::debug!(%error, "background work keeps the normal priority");
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use super::*;

    #[test]
    fn work_and_its_threads_are_nicer_and_the_caller_is_not() {
        let niceness = || rustix::process::nice(0).unwrap();
        let before = niceness();
        let lowered = (before + NICENESS).min(19);
        let found = at_low_priority(|| (niceness(), thread::spawn(niceness).join().unwrap()));
        assert_eq!((found, niceness()), ((lowered, lowered), before));
    }
}
