//! The fallback for other Unix systems, such as macOS. It uses only what POSIX has.

use std::cell::Cell;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use conclave_common::environment::path_var;
use rustix::process::{Pid, Signal, kill_process, test_kill_process};

use super::interface::Platform;

pub(in crate::commands::run) struct Portable;

impl Platform for Portable {
    /// The ID is forgotten as soon as the process is gone, because the system may give it to another.
    type Process = Cell<Option<Pid>>;

    fn processes() -> Vec<(Pid, Pid)> {
        let listing = Command::new("/bin/ps")
            .args(["-A", "-o", "pid=", "-o", "ppid="])
            .stdin(Stdio::null())
            .output();
        let text = listing
            .ok()
            .and_then(|output| String::from_utf8(output.stdout).ok())
            .unwrap_or_default();
        let with_parent = |line: &str| {
            let mut ids = line.split_whitespace().map(|word| Pid::from_raw(word.parse().ok()?));
            Some((ids.next()??, ids.next()??))
        };
        text.lines().filter_map(with_parent).collect()
    }

    fn open(pid: Pid) -> Option<Self::Process> {
        Some(Cell::new(Some(pid)))
    }

    fn signal(process: &Self::Process, signal: Signal) {
        process.set(process.get().filter(|pid| kill_process(*pid, signal).is_ok()));
    }

    fn has_exited(process: &Self::Process) -> bool {
        process.set(process.get().filter(|pid| test_kill_process(*pid).is_ok()));
        process.get().is_none()
    }

    /// A child inherits an ignored signal, and so survives it.
    fn is_hangup_ignored() -> bool {
        let shell =
            Command::new("/bin/sh").args(["-c", "kill -HUP $$"]).stdin(Stdio::null()).output();
        shell.is_ok_and(|output| output.status.success())
    }

    fn private_directories() -> Vec<PathBuf> {
        path_var("XDG_RUNTIME_DIR").into_iter().chain([std::env::temp_dir()]).collect()
    }
}
