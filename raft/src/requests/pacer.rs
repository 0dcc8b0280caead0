//! Decides when the next group of proposals or reads starts.
//!
//! A group costs messages, wake-ups and perhaps syncs, however small it is. Without pacing those would take
//! all processor time that the requests leave. So while there are many callers, a group waits a moment for
//! those of the last one to come back. A few callers never wait.

use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use crate::node::waiting::WaitingList;

/// With fewer callers, groups start at once.
const CALLERS_MIN: usize = 8;

/// Paces the groups of one list.
pub(crate) struct Pacer {
    /// A group of this size waits for no more.
    enough: usize,
    /// Nor does one wait longer than this after the start of the last.
    interval: Duration,
    last_size: usize,
    last_start: Instant,
}

impl Pacer {
    pub(crate) fn new(enough: usize, interval: Duration) -> Self {
        Self { enough, interval, last_size: 0, last_start: Instant::now() }
    }

    /// Waits until the next group is due. Call it when the last one has ended.
    pub(crate) async fn next_group<T>(&mut self, list: &WaitingList<T>) {
        let (callers, latest) = (self.last_size + list.len(), self.last_start + self.interval);
        // A timer that is due still takes up to a millisecond.
        if callers >= CALLERS_MIN && Instant::now() < latest {
            drop(timeout_at(latest, list.wait_for(callers.min(self.enough))).await);
        }
        list.wait_for(1).await;
        (self.last_size, self.last_start) = (list.len(), Instant::now());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL: Duration = Duration::from_millis(5);

    /// How long the second of two groups waits, if its callers come after the first has ended.
    async fn wait_of_second_group(first: usize, second: usize) -> Duration {
        let (mut pacer, list) = (Pacer::new(20, INTERVAL), WaitingList::default());
        (0..first).for_each(|caller| list.push(caller));
        pacer.next_group(&list).await;
        assert_eq!(list.take_all().len(), first);
        let began = Instant::now();
        let come = async { (0..second).for_each(|caller| list.push(caller)) };
        tokio::join!(biased; pacer.next_group(&list), come);
        began.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn few_callers_never_wait() {
        assert_eq!(wait_of_second_group(CALLERS_MIN - 1, 1).await, Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn group_starts_when_the_callers_are_back_or_are_enough() {
        assert_eq!(wait_of_second_group(12, 12).await, Duration::ZERO);
        assert_eq!(wait_of_second_group(100, 20).await, Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn group_waits_for_missing_callers_no_longer_than_the_interval() {
        assert_eq!(wait_of_second_group(12, 11).await, INTERVAL);
    }
}
