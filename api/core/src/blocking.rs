//! Keeps long computations from delaying other requests.

use std::sync::Arc;

use conclave_domain::types::budget::Budget;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::JoinError;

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

/// Runs a future that computes for long between its waits as [`off_runtime`] does.
pub async fn polled_off_runtime<R>(future: impl Future<Output = R>) -> R {
    let mut future = Box::pin(future);
    std::future::poll_fn(|context| off_runtime(|| future.as_mut().poll(context))).await
}

/// Runs work on its own thread, so that its caller can be cancelled meanwhile. That exhausts the work's budget.
pub(crate) async fn cancellable<R: Send + 'static>(
    work: impl FnOnce(Budget<'_>) -> R + Send + 'static,
) -> Result<R, JoinError> {
    let caller = Arc::new(());
    let link = Arc::downgrade(&caller);
    let working =
        tokio::task::spawn_blocking(move || work(Budget::until(&|| link.strong_count() == 0)));
    let result = working.await;
    drop(caller);
    result
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn budget_is_exhausted_once_the_caller_is_cancelled() {
        let ((start, started), (stop, stopped)) = (oneshot::channel(), oneshot::channel());
        let mut work = Box::pin(cancellable(move |budget| {
            start.send(budget.check()).unwrap();
            while budget.check().is_ok() {
                std::thread::yield_now();
            }
            stop.send(()).unwrap();
        }));
        assert!(futures::poll!(&mut work).is_pending());
        assert_eq!(started.await, Ok(Ok(())));
        drop(work);
        assert_eq!(stopped.await, Ok(()));
    }
}
