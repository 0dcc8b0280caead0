//! What waits on a node: proposals for the next group, and reads for the next round of barriers.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use tokio::sync::{Notify, oneshot};

use crate::engine::types::EngineLeaderId;
use crate::error::ReadError;

/// A committed command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommittedCommand {
    /// Its log index; the first entry of a cluster is 1.
    pub index: u64,
    /// The encoded reply, the same on every member.
    pub reply: Vec<u8>,
}

/// The result of a proposal.
pub(crate) enum ProposalOutcome {
    /// Committed and applied.
    Committed(CommittedCommand),
    /// Refused, because this node is not the leader; with the leader if it is known.
    NotLeader(Option<u64>),
    /// It is in the log and may still be committed by another leader.
    Unknown,
}

/// A proposal that waits for the next group. Dropping it reports its result as unknown.
pub(crate) struct PendingProposal {
    pub(crate) command: Bytes,
    /// The only leadership under which it may be appended.
    pub(crate) leader: Option<EngineLeaderId>,
    pub(crate) outcome: oneshot::Sender<ProposalOutcome>,
}

/// A read that waits for the index it must see. Dropping it reports that the node is closed.
pub(crate) type PendingRead = oneshot::Sender<Result<u64, ReadError>>;

/// Items that wait for one task, which takes many at a time.
pub(crate) struct WaitingList<T> {
    items: Mutex<Vec<T>>,
    /// The number of items at which the task is woken.
    awaited: AtomicUsize,
    wake: Notify,
}

impl<T> Default for WaitingList<T> {
    fn default() -> Self {
        Self { items: Mutex::default(), awaited: AtomicUsize::new(1), wake: Notify::new() }
    }
}

impl<T> WaitingList<T> {
    fn items(&self) -> MutexGuard<'_, Vec<T>> {
        self.items.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn push(&self, item: T) {
        self.extend([item]);
    }

    /// Adds items atomically.
    pub(crate) fn extend(&self, new: impl IntoIterator<Item = T>) {
        let counts = {
            let mut items = self.items();
            let before = items.len();
            items.extend(new);
            before + 1..=items.len()
        };
        if counts.contains(&self.awaited.load(Ordering::Relaxed)) {
            self.wake.notify_one();
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.items().len()
    }

    /// Waits until there are so many items.
    pub(crate) async fn wait_for(&self, count: usize) {
        // The lock in `len` publishes it to every later `push`.
        self.awaited.store(count, Ordering::Relaxed);
        while self.len() < count {
            self.wake.notified().await;
        }
    }

    /// Takes the first items, as many as `count` says.
    pub(crate) fn take(&self, count: impl FnOnce(&[T]) -> usize) -> Vec<T> {
        let mut items = self.items();
        let count = count(&items);
        items.drain(..count).collect()
    }

    pub(crate) fn take_all(&self) -> Vec<T> {
        std::mem::take(&mut *self.items())
    }
}
