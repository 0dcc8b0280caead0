//! Measures when the machine keeps the nodes' Raft threads from running or syncing.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::Duration;

use crate::process::cluster::Cluster;
use crate::process::command::HarnessError;
use crate::process::node::NodeProcess;
use crate::workload::RunClock;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(200);
/// A heartbeat must pass several threads within the 300 ms of the leader's lease.
const STALL_MIN: Duration = Duration::from_millis(100);
/// How long the election that a stall causes can take to end and to be noticed.
const AFTERMATH: Duration = Duration::from_secs(2);

/// Samples on its own thread, because a runtime adds delays of its own.
pub(super) struct StallMonitor {
    stop: mpsc::Sender<()>,
    thread: JoinHandle<std::io::Result<Stalls>>,
}

/// The start and end of each sample that contains a stall, on the run's clock.
#[derive(Default)]
pub(super) struct Stalls(Vec<(Duration, Duration)>);

impl StallMonitor {
    pub(super) fn start(cluster: &Cluster, clock: RunClock) -> Result<Self, HarnessError> {
        let mut threads = Vec::new();
        for pid in cluster.nodes.iter().filter_map(NodeProcess::pid) {
            let all = std::fs::read_dir(format!("/proc/{pid}/task"))?.flatten();
            threads.extend(all.map(|thread| thread.path()).filter(|thread| {
                std::fs::read(thread.join("comm")).is_ok_and(|name| name.starts_with(b"raft"))
            }));
        }
        let file = tempfile::tempfile_in(&cluster.nodes[0].spec.folder)?;
        let (stop, stopped) = mpsc::channel();
        let thread = std::thread::spawn(move || sample(&threads, &file, clock, &stopped));
        Ok(Self { stop, thread })
    }

    pub(super) fn stop(self) -> Result<Stalls, HarnessError> {
        drop(self.stop);
        Ok(self.thread.join().map_err(|_| HarnessError::new("the stall monitor panicked"))??)
    }
}

impl Stalls {
    pub(super) fn count(&self) -> u64 {
        self.0.len() as u64
    }

    /// Whether a stall was during or shortly before the period that starts at `start`.
    pub(super) fn explain(&self, start: u64, length: Duration) -> bool {
        let start = Duration::from_nanos(start);
        self.0.iter().any(|(from, to)| *from <= start + length && start <= *to + AFTERMATH)
    }
}

fn sample(
    threads: &[PathBuf],
    file: &File,
    clock: RunClock,
    stopped: &mpsc::Receiver<()>,
) -> std::io::Result<Stalls> {
    let read = || {
        let waits: Vec<_> = threads.iter().map(|thread| processor_wait(thread)).collect();
        (Duration::from_nanos(clock.now()), waits)
    };
    let (mut stalls, (mut from, mut before)) = (Stalls::default(), read());
    loop {
        let goes_on = stopped.recv_timeout(SAMPLE_INTERVAL) == Err(RecvTimeoutError::Timeout);
        file.write_all_at(b"sample", 0)?;
        file.sync_data()?;
        let (to, after) = read();
        // This thread is late if the disk is slow, or if the whole machine was paused.
        let late = to.saturating_sub(from + SAMPLE_INTERVAL);
        let waits = after.iter().zip(&before).map(|(after, before)| after.saturating_sub(*before));
        if waits.fold(late, Duration::max) >= STALL_MIN {
            stalls.0.push((from, to));
        }
        if !goes_on {
            return Ok(stalls);
        }
        (from, before) = (to, after);
    }
}

/// How long a thread has waited for a processor in total; zero if it has ended.
fn processor_wait(thread: &Path) -> Duration {
    let text = std::fs::read_to_string(thread.join("schedstat")).unwrap_or_default();
    let nanoseconds = text.split(' ').nth(1).and_then(|field| field.parse().ok());
    Duration::from_nanos(nanoseconds.unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::Stalls;

    #[test]
    fn stall_explains_only_what_overlaps_or_closely_follows_it() {
        const SECOND: u64 = 1_000_000_000;
        let stalls = Stalls(vec![(Duration::from_secs(10), Duration::from_secs(11))]);
        let explained = [9, 10, 13, 14].map(|at| stalls.explain(at * SECOND, Duration::ZERO));
        assert_eq!(explained, [false, true, true, false]);
        assert!(stalls.explain(8 * SECOND, Duration::from_secs(3)));
        assert!(!Stalls::default().explain(10 * SECOND, Duration::ZERO));
    }
}
