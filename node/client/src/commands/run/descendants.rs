//! Stops the processes that a command leaves behind, such as the application of a wrapper script. A process group
//! would be simpler, but would take the terminal away from the command.

use std::collections::HashMap;
use std::time::Duration;

use rustix::process::{Pid, Signal};
use tokio::time::{Instant, sleep};

use super::platform::{Native, Platform};

const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(super) struct Descendants<P: Platform = Native> {
    processes: Vec<P::Process>,
    kill_at: Option<Instant>,
}

impl<P: Platform> Default for Descendants<P> {
    fn default() -> Self {
        Self { processes: Vec::new(), kill_at: None }
    }
}

impl<P: Platform> Descendants<P> {
    /// The processes below `root`. They can be found only while it is running.
    pub(super) fn of(root: Pid) -> Self {
        let mut children: HashMap<Pid, Vec<Pid>> = HashMap::new();
        for (pid, parent) in P::processes() {
            children.entry(parent).or_default().push(pid);
        }
        let (mut pending, mut processes) = (vec![root], Vec::new());
        while let Some(parent) = pending.pop() {
            for pid in children.remove(&parent).unwrap_or_default() {
                pending.push(pid);
                processes.extend(P::open(pid));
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
        while Instant::now() < deadline
            && self.processes.iter().filter(|one| !P::has_exited(one)).count() > 0
        {
            sleep(POLL_INTERVAL).await;
        }
        self.signal(Signal::KILL);
    }

    fn signal(&self, signal: Signal) {
        for process in &self.processes {
            P::signal(process, signal);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::process::{Command, Stdio};

    use tokio::io::{AsyncBufReadExt as _, BufReader};

    use super::*;
    use crate::commands::run::platform::portable::Portable;

    async fn stops_a_grandchild_that_ignores_sigterm<P: Platform>() {
        let script = r#"sh -c 'trap "" TERM; echo ready; exec sleep 600'; echo $?"#;
        let mut shell = tokio::process::Command::new("sh");
        let mut child =
            shell.args(["-c", script]).stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        assert_eq!(lines.next_line().await.unwrap().unwrap(), "ready");
        let mut found =
            Descendants::<P>::of(Pid::from_raw(child.id().unwrap().cast_signed()).unwrap());
        assert_eq!(found.processes.iter().map(P::has_exited).collect::<Vec<_>>(), [false]);
        found.stop(POLL_INTERVAL).await;
        assert_eq!(lines.next_line().await.unwrap().unwrap(), "137");
        assert!(P::has_exited(&found.processes[0]));
    }

    #[tokio::test]
    async fn both_platforms_stop_what_a_wrapper_has_started() {
        stops_a_grandchild_that_ignores_sigterm::<Native>().await;
        stops_a_grandchild_that_ignores_sigterm::<Portable>().await;
    }

    #[test]
    fn fallback_finds_a_directory_and_detects_nohup() {
        assert!(Portable::private_directories().iter().any(|directory| directory.is_dir()));
        assert_eq!(Portable::is_hangup_ignored(), Native::is_hangup_ignored());
        if !Native::is_hangup_ignored() {
            let mut again = Command::new("nohup");
            again
                .arg(std::env::current_exe().unwrap())
                .arg("fallback_finds_a_directory_and_detects_nohup");
            assert!(again.output().unwrap().status.success());
        }
    }
}
