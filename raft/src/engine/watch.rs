//! A watch channel for simulations that wakes its waiters in the order in which they started to wait.
//!
//! Tokio's watch channel, which production uses, distributes its waiters randomly and cannot be
//! seeded, so two runs with the same seed would differ.
//!
//! It also panics if a thread borrows a value twice. With either channel, that deadlocks in the rare case that a writer
//! arrives in between.

use std::cell::RefCell;
use std::ops::Deref;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};

use openraft::OptionalSend;
use openraft::async_runtime::watch::{self, RecvError, SendError};
use tokio::sync::Notify;

struct Shared<T> {
    value: RwLock<T>,
    /// Incremented with every change, under the value's lock.
    version: AtomicU64,
    senders: AtomicUsize,
    receivers: AtomicUsize,
    changed: Notify,
}

impl<T> Shared<T> {
    fn read(&self) -> Ref<'_, T> {
        let channel = std::ptr::from_ref(self).addr();
        BORROWED.with_borrow_mut(|borrowed| {
            assert!(!borrowed.contains(&channel), "this thread has already borrowed the value");
            borrowed.push(channel);
        });
        Ref { value: self.value.read().unwrap_or_else(PoisonError::into_inner), channel }
    }
}

thread_local! {
    /// The addresses of the channels whose values this thread has borrowed.
    static BORROWED: RefCell<Vec<usize>> = const { RefCell::new(Vec::new()) };
}

/// A borrowed value.
pub(crate) struct Ref<'a, T> {
    value: RwLockReadGuard<'a, T>,
    channel: usize,
}

impl<T> Deref for Ref<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T> Drop for Ref<'_, T> {
    fn drop(&mut self) {
        BORROWED.with_borrow_mut(|borrowed| borrowed.retain(|one| *one != self.channel));
    }
}

/// Sets the value.
pub(crate) struct Sender<T>(Arc<Shared<T>>);

/// Follows the value.
pub(crate) struct Receiver<T> {
    shared: Arc<Shared<T>>,
    seen_version: u64,
}

impl<T> Sender<T> {
    pub(crate) fn new(value: T) -> Self {
        Self(Arc::new(Shared {
            value: RwLock::new(value),
            version: AtomicU64::new(0),
            senders: AtomicUsize::new(1),
            receivers: AtomicUsize::new(0),
            changed: Notify::new(),
        }))
    }

    pub(crate) fn subscribe(&self) -> Receiver<T> {
        self.0.receivers.fetch_add(1, Ordering::SeqCst);
        let _held = self.0.read();
        let seen_version = self.0.version.load(Ordering::SeqCst);
        Receiver { shared: Arc::clone(&self.0), seen_version }
    }

    pub(crate) fn borrow(&self) -> Ref<'_, T> {
        self.0.read()
    }

    /// Calls `modify`, and wakes the waiters if it returns true.
    fn modify(&self, modify: impl FnOnce(&mut T) -> bool) -> bool {
        let mut value = self.0.value.write().unwrap_or_else(PoisonError::into_inner);
        let is_changed = modify(&mut value);
        if is_changed {
            self.0.version.fetch_add(1, Ordering::SeqCst);
        }
        drop(value);
        if is_changed {
            self.0.changed.notify_waiters();
        }
        is_changed
    }

    pub(crate) fn send_replace(&self, value: T) -> T {
        let mut value = value;
        self.modify(|current| {
            std::mem::swap(current, &mut value);
            true
        });
        value
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        self.0.senders.fetch_add(1, Ordering::SeqCst);
        Self(Arc::clone(&self.0))
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        if self.0.senders.fetch_sub(1, Ordering::SeqCst) == 1 {
            self.0.changed.notify_waiters();
        }
    }
}

impl<T> Receiver<T> {
    pub(crate) fn borrow_and_update(&mut self) -> Ref<'_, T> {
        let value = self.shared.read();
        self.seen_version = self.shared.version.load(Ordering::SeqCst);
        value
    }

    /// Waits for a change since the last call.
    pub(crate) async fn changed(&mut self) -> Result<(), RecvError> {
        loop {
            let mut changed = std::pin::pin!(self.shared.changed.notified());
            changed.as_mut().enable();
            let version = self.shared.version.load(Ordering::SeqCst);
            if version != self.seen_version {
                self.seen_version = version;
                return Ok(());
            }
            if self.shared.senders.load(Ordering::SeqCst) == 0 {
                return Err(RecvError(()));
            }
            changed.await;
        }
    }

    /// Waits until the value meets a condition.
    pub(crate) async fn wait_for(
        &mut self,
        mut condition: impl FnMut(&T) -> bool,
    ) -> Result<Ref<'_, T>, RecvError> {
        while !condition(&*self.borrow_and_update()) {
            self.changed().await?;
        }
        Ok(self.shared.read())
    }
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        self.shared.receivers.fetch_add(1, Ordering::SeqCst);
        Self { shared: Arc::clone(&self.shared), seen_version: self.seen_version }
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        self.shared.receivers.fetch_sub(1, Ordering::SeqCst);
    }
}

/// The receiver for the engine. It has the methods of the engine's trait only, like the one in production, so
/// that what compiles for simulations also compiles for production.
pub(crate) struct EngineReceiver<T>(Receiver<T>);

impl<T> Clone for EngineReceiver<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

/// The watch channels for the engine.
pub(crate) struct OrderedWatch;

impl watch::Watch for OrderedWatch {
    type Sender<T: OptionalSend + openraft::OptionalSync> = Sender<T>;
    type Receiver<T: OptionalSend + openraft::OptionalSync> = EngineReceiver<T>;
    type Ref<'a, T: OptionalSend + 'a> = Ref<'a, T>;

    fn channel<T: OptionalSend + openraft::OptionalSync>(
        init: T,
    ) -> (Self::Sender<T>, Self::Receiver<T>) {
        let sender = Sender::new(init);
        let receiver = EngineReceiver(sender.subscribe());
        (sender, receiver)
    }
}

impl<T: OptionalSend + openraft::OptionalSync> watch::WatchSender<OrderedWatch, T> for Sender<T> {
    fn send(&self, value: T) -> Result<(), SendError<T>> {
        if self.0.receivers.load(Ordering::SeqCst) == 0 {
            return Err(SendError(value));
        }
        drop(self.send_replace(value));
        Ok(())
    }

    fn send_if_modified<F>(&self, modify: F) -> bool
    where
        F: FnOnce(&mut T) -> bool,
    {
        self.modify(modify)
    }

    fn borrow_watched(&self) -> Ref<'_, T> {
        self.borrow()
    }

    fn subscribe(&self) -> EngineReceiver<T> {
        EngineReceiver(Self::subscribe(self))
    }
}

impl<T: OptionalSend + openraft::OptionalSync> watch::WatchReceiver<OrderedWatch, T>
    for EngineReceiver<T>
{
    async fn changed(&mut self) -> Result<(), RecvError> {
        self.0.changed().await
    }

    fn borrow_watched(&self) -> Ref<'_, T> {
        self.0.shared.read()
    }

    fn borrow_and_update(&mut self) -> Ref<'_, T> {
        self.0.borrow_and_update()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use super::Sender;

    #[tokio::test]
    async fn waiters_are_woken_in_order() {
        let sender = Sender::new(0);
        let woken = Arc::new(Mutex::new(Vec::new()));
        let mut tasks = Vec::new();
        for number in 0..20 {
            let (mut receiver, woken) = (sender.subscribe(), Arc::clone(&woken));
            tasks.push(tokio::spawn(async move {
                drop(receiver.wait_for(|value| *value == 2).await);
                woken.lock().unwrap().push(number);
            }));
        }
        tokio::task::yield_now().await;
        for value in [1, 2] {
            sender.send_replace(value);
            tokio::task::yield_now().await;
        }
        for task in tasks {
            task.await.unwrap();
        }
        assert_eq!(*woken.lock().unwrap(), (0..20).collect::<Vec<_>>());
    }

    #[test]
    #[should_panic(expected = "already borrowed the value")]
    fn second_borrow_panics() {
        let sender = Sender::new(1);
        assert_eq!(*sender.borrow(), *sender.borrow());
    }

    #[tokio::test]
    async fn last_value_is_received_after_sender_is_dropped() {
        let sender = Sender::new(1);
        let mut receiver = sender.subscribe();
        sender.send_replace(2);
        drop(sender);
        assert!(receiver.changed().await.is_ok());
        assert!(receiver.changed().await.is_err());
    }
}
