//! Linux has `/proc`, descriptors of processes, and directories in memory.

use std::fs;
use std::os::fd::OwnedFd;
use std::path::PathBuf;

use conclave_common::environment::path_var;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};

use super::interface::Platform;

pub(in crate::commands::run) struct Linux;

impl Platform for Linux {
    /// Unlike a process ID, a descriptor never refers to another process later. It is readable after the exit.
    type Process = OwnedFd;

    fn processes() -> Vec<(Pid, Pid)> {
        let pid = |text: &str| Pid::from_raw(text.parse().ok()?);
        let with_parent = |name: &str| Some((pid(name)?, pid(&status(name, "PPid:")?)?));
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        entries.filter_map(|entry| with_parent(entry.file_name().to_str()?)).collect()
    }

    fn open(pid: Pid) -> Option<OwnedFd> {
        pidfd_open(pid, PidfdFlags::empty()).ok()
    }

    fn signal(process: &OwnedFd, signal: Signal) {
        pidfd_send_signal(process, signal).ok();
    }

    fn has_exited(process: &OwnedFd) -> bool {
        poll(&mut [PollFd::new(process, PollFlags::IN)], Some(&Timespec::default())) == Ok(1)
    }

    fn is_hangup_ignored() -> bool {
        let mask = status("self", "SigIgn:").and_then(|mask| u64::from_str_radix(&mask, 16).ok());
        mask.is_some_and(|mask| mask & 1 != 0)
    }

    fn private_directories() -> Vec<PathBuf> {
        ["/dev/shm".into()].into_iter().chain(path_var("XDG_RUNTIME_DIR")).collect()
    }
}

fn status(process: &str, field: &str) -> Option<String> {
    let status = fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    Some(status.lines().find_map(|line| line.strip_prefix(field))?.trim().to_owned())
}
