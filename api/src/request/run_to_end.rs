//! Work that must not be cancelled with its request.

use std::pin::Pin;
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use tokio::runtime::Handle;

/// Runs a future in its caller's task. If the caller is cancelled, a task of its own finishes it.
pub(crate) struct RunToEnd<T: Send + 'static>(Option<BoxFuture<'static, T>>);

impl<T: Send + 'static> RunToEnd<T> {
    pub(crate) fn new(work: impl Future<Output = T> + Send + 'static) -> Self {
        Self(Some(Box::pin(work)))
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
        let mut work = RunToEnd::new(async move { finish.send(resumed.await.unwrap()) });
        assert!(futures::poll!(&mut work).is_pending());
        drop(work);
        resume.send(7).unwrap();
        assert_eq!(finished.await, Ok(7));
    }
}
