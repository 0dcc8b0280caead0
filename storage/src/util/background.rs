//! Runs flushes, compactions, large changes and the hashing of snapshots at a lower priority. Otherwise each would
//! take a whole core for a tenth of a second or more, while requests queue up.

use std::panic::resume_unwind;
use std::sync::mpsc::{SendError, channel};
use std::thread;

/// Added to the niceness of the process: a third of the normal weight. With less, flushes cannot keep up with
/// large writes while other programs are busy.
const NICENESS: i32 = 5;

/// Runs `work` on a thread of lower priority, and waits for it. Threads that it starts inherit the priority.
pub(crate) fn at_low_priority<T: Send>(work: impl Fn() -> T + Sync) -> T {
    thread::scope(|scope| {
        let spawned = thread::Builder::new().spawn_scoped(scope, || {
            lower_priority();
            work()
        });
        match spawned {
            Ok(thread) => thread.join().unwrap_or_else(|panic| resume_unwind(panic)),
            Err(_out_of_threads) => work(),
        }
    })
}

/// Starts `work` on a thread of lower priority. If no thread can be started, it runs on this one.
pub(crate) fn spawn_at_low_priority<W: FnOnce() + Send + 'static>(work: W) {
    let (sender, receiver) = channel::<W>();
    drop(thread::Builder::new().spawn(move || {
        lower_priority();
        for work in receiver {
            work();
        }
    }));
    if let Err(SendError(work)) = sender.send(work) {
        work();
    }
}

/// Only on Linux is niceness a property of the thread.
fn lower_priority() {
    if cfg!(target_os = "linux")
        && let Err(error) = rustix::process::nice(NICENESS)
    {
        tracing::debug!(%error, "cannot lower the priority of background work");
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
