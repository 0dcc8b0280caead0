//! Keeps long computations from delaying other requests.

use tokio::runtime::{Handle, RuntimeFlavor};

/// Processing this many records takes about a millisecond.
const INLINE_RECORDS_MAX: usize = 500;

/// Runs work that may take long. The other tasks of this thread, such as Raft's, move to another
/// thread meanwhile.
pub fn off_runtime<R>(work: impl FnOnce() -> R) -> R {
    let has_many_threads = |handle: Handle| handle.runtime_flavor() == RuntimeFlavor::MultiThread;
    if Handle::try_current().is_ok_and(has_many_threads) {
        tokio::task::block_in_place(work)
    } else {
        work()
    }
}

/// As [`off_runtime`], for work that is proportional to a number of records and usually short.
pub fn off_runtime_if_many<R>(records: usize, work: impl FnOnce() -> R) -> R {
    if records > INLINE_RECORDS_MAX { off_runtime(work) } else { work() }
}
