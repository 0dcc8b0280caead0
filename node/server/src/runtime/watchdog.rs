//! Takes a node out of service when it is stuck: it reports itself unhealthy, gives up leadership, and
//! finally exits so that its supervisor restarts it.
//!
//! The watchdog has a thread of its own and takes no lock of what it watches. It counts its own checks
//! instead of reading a clock, so that a paused process or machine does not look stuck.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use conclave_common::exit::Exit;
use tokio::runtime::Handle;

use super::fault_notice::FaultNotice;
use crate::cluster::host_health::{DISK_HANGS, DISK_HANGS_AFTER};
use crate::process::raft_runtime::raft_runtime;
use crate::process::termination::terminate;
use crate::running_node::RunningNode;

/// Checks without progress after which the node steps aside, and after which it exits.
const STEP_ASIDE_CHECKS: u32 = 60;
const EXIT_CHECKS: u32 = 240;
/// Checks for which the disk must have been hanging before the node is not ready.
const DISK_CHECKS: u32 = 20;
/// Checks between two notices that the disk hangs.
const NOTICE_EVERY_CHECKS: u32 = 12;
/// A stall counts this many times slower while a large command or the disk may explain it.
const BUSY_FACTOR: u32 = 10;
/// Checks between two attempts to transfer leadership.
const TRANSFER_EVERY_CHECKS: u32 = 8;
/// The interval of checks in a server: a node steps aside after 15 seconds, and exits after a minute.
pub const CHECK_INTERVAL: Duration = Duration::from_millis(250);

const NOT_APPLYING: &str = "stuck: committed entries are not being applied";
const NOT_SERVING: &str = "stuck: requests are not being served";
const NOT_REPLICATING: &str = "stuck: Raft is not running";

/// Watches a node until it is dropped.
#[derive(Debug)]
pub struct Watchdog {
    _stop: mpsc::Sender<()>,
}

impl Watchdog {
    /// Starts watching a node that serves its requests on `requests`. `exit` is called with a message if
    /// the node stays stuck.
    ///
    /// # Errors
    /// When the thread cannot be started.
    pub fn start(
        node: &Arc<RunningNode>,
        requests: Handle,
        interval: Duration,
        exit: impl FnOnce(String) + Send + 'static,
    ) -> io::Result<Self> {
        let (stop, stopped) = mpsc::channel();
        let mut checker = Checker {
            node: Arc::downgrade(node),
            requests: Probe::new(requests),
            raft: Probe::new(raft_runtime()?),
            applied: 0,
            stalls: [Stall::default(); 3],
            disk: Stall::default(),
            notice: None,
            stuck_checks: 0,
        };
        std::thread::Builder::new().name("watchdog".to_owned()).spawn(move || {
            while stopped.recv_timeout(interval) == Err(mpsc::RecvTimeoutError::Timeout) {
                if let Some(reason) = checker.check() {
                    return exit(format!(
                        "this node is {reason}. It is exiting so that it can be restarted; its \
                         data is intact. If this recurs, check its disk and report the problem \
                         with the log attached."
                    ));
                }
            }
        })?;
        Ok(Self { _stop: stop })
    }
}

/// Ends the process with a message.
#[expect(clippy::needless_pass_by_value, reason = "it is the `exit` of a watchdog")]
pub fn exit_process(message: String) {
    tracing::error!(error = %message, "node.fault");
    terminate(Exit::Fault.into());
}

/// Finds out whether a runtime still runs its tasks.
struct Probe {
    runtime: Handle,
    is_pending: Arc<AtomicBool>,
}

impl Probe {
    fn new(runtime: Handle) -> Self {
        Self { runtime, is_pending: Arc::default() }
    }

    /// Whether the previous task has not run yet. If it has, the next one is started.
    fn is_stalled(&self) -> bool {
        let was_pending = self.is_pending.swap(true, Ordering::Relaxed);
        if !was_pending {
            let is_pending = Arc::clone(&self.is_pending);
            drop(self.runtime.spawn(async move { is_pending.store(false, Ordering::Relaxed) }));
        }
        was_pending
    }
}

/// How long one part has made no progress, in checks times [`BUSY_FACTOR`].
#[derive(Debug, Clone, Copy, Default)]
struct Stall(u32);

impl Stall {
    /// Returns the checks that count.
    fn record(&mut self, is_stalled: bool, is_busy: bool) -> u32 {
        let step = if is_busy { 1 } else { BUSY_FACTOR };
        self.0 = if is_stalled { self.0.saturating_add(step) } else { 0 };
        self.0 / BUSY_FACTOR
    }
}

struct Checker {
    node: Weak<RunningNode>,
    requests: Probe,
    raft: Probe,
    /// The applied index at the previous check.
    applied: u64,
    stalls: [Stall; 3],
    disk: Stall,
    notice: Option<JoinHandle<()>>,
    /// Checks since the node has stepped aside.
    stuck_checks: u32,
}

impl Checker {
    /// Checks once. Returns the reason if the node has to exit.
    fn check(&mut self) -> Option<&'static str> {
        let node = self.node.upgrade()?;
        let (raft, state) = (&node.core.raft, &node.core.state);
        let applied = state.applied_index();
        let is_behind = std::mem::replace(&mut self.applied, applied) == applied
            && raft.committed_index() > applied;
        let is_busy = state.is_busy() || raft.is_waiting_for_disk();
        let is_waiting = raft.disk_latency().stalled_for >= DISK_HANGS_AFTER;
        let [applying, serving, replicating] = &mut self.stalls;
        let findings = [
            (applying.record(is_behind, is_busy), NOT_APPLYING),
            (serving.record(self.requests.is_stalled(), is_waiting), NOT_SERVING),
            // Raft's threads write to the log, so the disk may always be the cause.
            (replicating.record(self.raft.is_stalled(), true), NOT_REPLICATING),
        ];
        let (checks, reason) = findings.into_iter().max()?;
        let is_stuck = checks >= STEP_ASIDE_CHECKS;
        let disk_checks = self.disk.record(is_waiting, false);
        let disk_hangs = disk_checks >= DISK_CHECKS;
        if disk_checks % NOTICE_EVERY_CHECKS == 1
            && self.notice.as_ref().is_none_or(JoinHandle::is_finished)
        {
            let notice = FaultNotice::of_running(&node);
            self.notice = notice.and_then(|it| it.send_in_background(node.config(), DISK_HANGS));
        }
        node.app.set_stuck(if disk_hangs { Some(DISK_HANGS) } else { is_stuck.then_some(reason) });
        if is_stuck && self.stuck_checks.is_multiple_of(TRANSFER_EVERY_CHECKS) {
            let (raft, is_first) = (raft.clone(), self.stuck_checks == 0);
            drop(self.raft.runtime.spawn(async move {
                if raft.is_leader()
                    && let Err(error) = raft.transfer_leader(None).await
                {
                    tracing::warn!(%error, "node.stuck: leadership could not be transferred");
                }
                if is_first {
                    tracing::error!(reason, "node.stuck: the node will exit unless it recovers");
                }
            }));
        }
        self.stuck_checks = if is_stuck { self.stuck_checks + 1 } else { 0 };
        (checks >= EXIT_CHECKS).then_some(reason)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn busy_node_gets_ten_times_as_long_and_progress_resets_the_count() {
        let mut stall = Stall::default();
        let counted =
            (0..BUSY_FACTOR * STEP_ASIDE_CHECKS - 1).map(|_| stall.record(true, true)).max();
        assert_eq!(counted, Some(STEP_ASIDE_CHECKS - 1));
        assert_eq!(stall.record(false, true), 0);
        assert_eq!(stall.record(true, false), 1);
    }
}
