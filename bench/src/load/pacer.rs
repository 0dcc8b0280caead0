//! Starts the requests of an open loop on schedule, with a timer that is precise enough.
//!
//! The runtime's timer can be 2 ms late, as much as the latencies measured here, so ticks come from a
//! `timerfd`. A late tick counts as latency: at most [`TICK`] on an idle machine.

use std::collections::VecDeque;
use std::io;
use std::os::fd::OwnedFd;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
    timerfd_settime,
};
use tokio::io::unix::AsyncFd;
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// The step of the timer. Interrupts are costly in virtual machines: at 100 us they take a quarter of
/// two cores from the servers.
pub(super) const TICK: Duration = Duration::from_millis(1);

/// Evenly spaced starts. Request `n` starts at `start + n / rate`, computed from `n` so that no error adds up.
#[derive(Clone, Copy, Debug)]
pub struct Schedule {
    start: Instant,
    rate: f64,
    issued: u64,
}

impl Schedule {
    /// `rate` requests a second from `start` on.
    pub fn new(start: Instant, rate: f64) -> Self {
        Self { start, rate, issued: 0 }
    }

    /// Takes the next planned start if it is due at `now`.
    pub fn take_due(&mut self, now: Instant) -> Option<Instant> {
        let intended = self.start + Duration::from_secs_f64(self.issued as f64 / self.rate);
        (intended <= now).then(|| {
            self.issued += 1;
            intended
        })
    }
}

/// Planned starts that no client has taken yet.
pub(super) struct DueQueue {
    due: Mutex<VecDeque<Instant>>,
    waiting: Semaphore,
}

impl Default for DueQueue {
    fn default() -> Self {
        Self { due: Mutex::new(VecDeque::new()), waiting: Semaphore::new(0) }
    }
}

impl DueQueue {
    fn push(&self, intended: Instant) {
        self.due.lock().unwrap_or_else(PoisonError::into_inner).push_back(intended);
        self.waiting.add_permits(1);
    }

    /// The oldest planned start; none when the queue is closed and empty.
    pub(super) async fn next(&self) -> Option<Instant> {
        // A closed semaphore hands out no permits: what is left is then taken without one.
        if let Ok(permit) = self.waiting.acquire().await {
            permit.forget();
        }
        self.due.lock().unwrap_or_else(PoisonError::into_inner).pop_front()
    }

    fn close(&self) {
        self.waiting.close();
    }
}

/// Adds starts to the queue when they are due, until `stopped` returns true.
pub(super) async fn enqueue_due(
    mut schedule: Schedule,
    queue: &DueQueue,
    stopped: impl Fn() -> bool,
) -> io::Result<()> {
    let mut ticker = Ticker::new(TICK)?;
    while !stopped() {
        ticker.tick().await?;
        let now = Instant::now();
        while let Some(intended) = schedule.take_due(now) {
            queue.push(intended);
        }
    }
    queue.close();
    Ok(())
}

#[expect(
    deprecated,
    reason = "its successor is unsafe; an owned descriptor keeps what that asks for"
)]
fn async_fd(timer: OwnedFd) -> io::Result<AsyncFd<OwnedFd>> {
    AsyncFd::new(timer)
}

/// A periodic kernel timer.
struct Ticker(AsyncFd<OwnedFd>);

impl Ticker {
    fn new(period: Duration) -> io::Result<Self> {
        let flags = TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC;
        let timer = timerfd_create(TimerfdClockId::Monotonic, flags)?;
        let step = Timespec { tv_sec: 0, tv_nsec: i64::from(period.subsec_nanos()) };
        let setting = Itimerspec { it_interval: step, it_value: step };
        timerfd_settime(&timer, TimerfdTimerFlags::empty(), &setting)?;
        Ok(Self(async_fd(timer)?))
    }

    async fn tick(&mut self) -> io::Result<()> {
        loop {
            let mut guard = self.0.readable().await?;
            let mut expirations = [0_u8; 8];
            match guard.try_io(|timer| {
                rustix::io::read(timer.get_ref(), &mut expirations).map_err(io::Error::from)
            }) {
                Ok(outcome) => return outcome.map(|_| ()),
                Err(_would_block) => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_due_during_a_stall_keep_their_planned_times() {
        let start = Instant::now();
        let mut schedule = Schedule::new(start, 3000.0);
        assert_eq!(schedule.take_due(start), Some(start));
        assert_eq!(schedule.take_due(start), None);
        // Nobody looks for a second; then all 3000 are due, with their own times.
        let late = start + Duration::from_secs(1);
        let due: Vec<_> = std::iter::from_fn(|| schedule.take_due(late)).collect();
        assert_eq!(due.len(), 3000);
        for (index, intended) in due.iter().enumerate() {
            let want = Duration::from_secs_f64((index as f64 + 1.0) / 3000.0);
            let got = intended.duration_since(start);
            assert!(got.abs_diff(want) < Duration::from_nanos(10), "{index}: {got:?}");
        }
    }

    #[test]
    fn schedule_does_not_drift_over_ten_minutes() {
        let start = Instant::now();
        let mut schedule = Schedule::new(start, 7919.0);
        schedule.issued = 7919 * 600;
        let intended = schedule.take_due(start + Duration::from_secs(601)).unwrap();
        assert!(intended.duration_since(start).abs_diff(Duration::from_mins(10)).as_nanos() < 1000);
    }

    #[tokio::test]
    async fn closed_queue_still_returns_what_was_due() {
        let queue = DueQueue::default();
        let now = Instant::now();
        queue.push(now);
        queue.push(now + TICK);
        queue.close();
        assert_eq!(queue.next().await, Some(now));
        assert_eq!(queue.next().await, Some(now + TICK));
        assert_eq!(queue.next().await, None);
    }
}
