//! Stops the processes that a command leaves behind, such as the application of a wrapper script. A process group
//! would be simpler, but would take the terminal away from the command.

use std::collections::HashMap;
use std::fs;
use std::os::fd::OwnedFd;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};
use tokio::time::{Instant, sleep};

const POLL_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Default)]
pub(super) struct Descendants {
    /// Unlike a process ID, a descriptor never refers to another process later. It is readable after the exit.
    processes: Vec<OwnedFd>,
    kill_at: Option<Instant>,
}

impl Descendants {
    /// The processes below `root`. They can be found only while it is running.
    pub(super) fn of(root: Pid) -> Self {
        let mut children: HashMap<Pid, Vec<Pid>> = HashMap::new();
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        for (pid, parent) in entries.filter_map(|entry| with_parent(entry.file_name().to_str()?)) {
            children.entry(parent).or_default().push(pid);
        }
        let (mut pending, mut processes) = (vec![root], Vec::new());
        while let Some(parent) = pending.pop() {
            for pid in children.remove(&parent).unwrap_or_default() {
                pending.push(pid);
                processes.extend(pidfd_open(pid, PidfdFlags::empty()));
            }
        }
        Self { processes, kill_at: None }
    }

    /// Sends `SIGTERM`, and `SIGKILL` after the grace period. It can be canceled and called again.
    pub(super) async fn stop(&mut self, grace_period: Duration) {
        if self.kill_at.is_none() {
            self.signal(Signal::TERM);
        }
        let deadline = *self.kill_at.get_or_insert(Instant::now() + grace_period);
        while Instant::now() < deadline && !self.processes.iter().all(has_exited) {
            sleep(POLL_INTERVAL).await;
        }
        self.signal(Signal::KILL);
    }

    fn signal(&self, signal: Signal) {
        for process in &self.processes {
            // Most have exited with the command.
            pidfd_send_signal(process, signal).ok();
        }
    }
}

fn has_exited(process: &OwnedFd) -> bool {
    poll(&mut [PollFd::new(process, PollFlags::IN)], Some(&Timespec::default())) == Ok(1)
}

fn with_parent(name: &str) -> Option<(Pid, Pid)> {
    let pid = Pid::from_raw(name.parse().ok()?)?;
    let status = fs::read_to_string(format!("/proc/{name}/status")).ok()?;
    let parent = status.lines().find_map(|line| line.strip_prefix("PPid:"))?;
    Some((pid, Pid::from_raw(parent.trim().parse().ok()?)?))
}
