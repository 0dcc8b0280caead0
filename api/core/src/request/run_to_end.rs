//! Work that must not be cancelled with its request.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use tokio::runtime::Handle;

/// Tells work whether its caller has been cancelled, for example because the client has disconnected.
#[derive(Debug, Clone, Default)]
pub struct Cancellation(Arc<AtomicBool>);

impl Cancellation {
    pub(crate) fn is_cancelled(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// Runs a future in its caller's task. If the caller is cancelled, a task of its own finishes it.
pub struct RunToEnd<T: Send + 'static>(Option<BoxFuture<'static, T>>, Cancellation);

impl<T: Send + 'static> RunToEnd<T> {
    /// Wraps work that has not started yet.
    pub fn new(cancellation: Cancellation, work: impl Future<Output = T> + Send + 'static) -> Self {
        Self(Some(Box::pin(work)), cancellation)
    }
}

impl<T: Send + 'static> Future for RunToEnd<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        // Taken out meanwhile, so that work that has panicked is not resumed.
        let Some(mut work) = self.0.take() else { return Poll::Pending };
        let result = work.as_mut().poll(context);
        if result.is_pending() {
            self.0 = Some(work);
        }
        result
    }
}

impl<T: Send + 'static> Drop for RunToEnd<T> {
    fn drop(&mut self) {
        if let Some(work) = self.0.take()
            && let Ok(runtime) = Handle::try_current()
        {
            self.1.0.store(true, Ordering::Relaxed);
            drop(runtime.spawn(work));
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn work_is_finished_after_its_caller_is_cancelled() {
        let ((resume, resumed), (finish, finished)) = (oneshot::channel(), oneshot::channel());
        let cancellation = Cancellation::default();
        let mut work =
            RunToEnd::new(cancellation.clone(), async move { finish.send(resumed.await.unwrap()) });
        assert!(futures::poll!(&mut work).is_pending());
        assert!(!cancellation.is_cancelled());
        drop(work);
        assert!(cancellation.is_cancelled());
        resume.send(7).unwrap();
        assert_eq!(finished.await, Ok(7));
    }
}
