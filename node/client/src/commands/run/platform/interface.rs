//! What a platform provides.

use std::path::PathBuf;

use rustix::process::{Pid, Signal};

pub(in crate::commands::run) trait Platform {
    /// Refers to a process that is not a child.
    type Process;

    /// Each process with its parent.
    fn processes() -> Vec<(Pid, Pid)>;
    fn open(pid: Pid) -> Option<Self::Process>;
    /// Does nothing if the process has exited.
    fn signal(process: &Self::Process, signal: Signal);
    fn has_exited(process: &Self::Process) -> bool;
    /// Whether this process was started with `nohup`.
    fn is_hangup_ignored() -> bool;
    /// The directories for files with secrets, best first.
    fn private_directories() -> Vec<PathBuf>;
}
