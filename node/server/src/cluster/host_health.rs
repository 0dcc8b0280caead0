//! The problems that a member finds in its own disk and limits, and the copies of members that call it.

use std::time::Duration;

use conclave_api_core::http::descriptors;
use conclave_raft::RaftHandle;

use crate::admin::health::Problem;
use crate::process::log_queue;

pub(crate) const DISK_HANGING: &str = "disk-hanging";
/// Why such a node is not ready.
pub(crate) const DISK_HANGS: &str = "its disk is not responding";
pub(crate) const DISK_HANGS_AFTER: Duration = Duration::from_secs(5);
const DISK_SLOW_FROM: Duration = Duration::from_millis(500);

pub(crate) fn problems(raft: &RaftHandle, name: &str) -> Vec<Problem> {
    let own = [disk(raft, name), log(name), open_files(name)];
    let mut problems: Vec<_> = own.into_iter().flatten().map(|one| one.on_member(name)).collect();
    problems.extend(duplicates(raft));
    problems
}

pub(super) fn disk_hanging(name: &str) -> Problem {
    Problem::warning(
        DISK_HANGING,
        format!("The disk of member {name} has stopped completing writes."),
        "Check the kernel log and the storage of that machine. The node continues by itself once \
         the disk responds, so keep its data directory.",
    )
}

pub(super) fn inodes_low(name: &str) -> Problem {
    Problem::warning(
        "inodes-low",
        format!("The file system of member {name} has almost no free inodes."),
        "Run `df -i` there, and delete unneeded files outside the data directory.",
    )
    .on_member(name)
}

fn disk(raft: &RaftHandle, name: &str) -> Option<Problem> {
    let latency = raft.disk_latency();
    if latency.stalled_for >= DISK_HANGS_AFTER {
        return Some(disk_hanging(name));
    }
    let sync = latency.sync.filter(|sync| *sync >= DISK_SLOW_FROM)?;
    Some(Problem::warning(
        "disk-slow",
        format!("The disk of member {name} takes {} ms for each sync.", sync.as_millis()),
        "Check the load and the I/O limits of that disk, or move the node to a faster one.",
    ))
}

fn log(name: &str) -> Option<Problem> {
    log_queue::is_stalled().then(|| {
        Problem::warning(
            "log-stalled",
            format!("The log of member {name} is not being read, so new lines are lost."),
            "Check the program that reads the node's standard error, such as journald or the \
             container's log driver. The audit trail is not affected.",
        )
    })
}

fn open_files(name: &str) -> Option<Problem> {
    let limit = descriptors::limit();
    let raise = || {
        let recommended = descriptors::LIMIT_RECOMMENDED;
        format!(
            "Raise the hard limit on open files to at least {recommended}, and restart the node."
        )
    };
    if descriptors::is_at_connection_limit() {
        let message =
            format!("Member {name} has reached its limit on connections, so new clients wait.");
        let remedy = if limit < descriptors::LIMIT_RECOMMENDED {
            raise()
        } else {
            "Look for clients that leak connections, or add followers.".to_owned()
        };
        return Some(Problem::warning("connection-limit", message, &remedy));
    }
    descriptors::is_too_low(limit).then(|| {
        let message = format!("Member {name} can open only {limit} files.");
        Problem::warning("file-limit-low", message, &raise())
    })
}

/// The text is the same on every member that sees the process, so that it is reported once.
fn duplicates(raft: &RaftHandle) -> Vec<Problem> {
    let problem = |(id, address)| {
        let name = raft.members().members.get(&id)?.info.name.clone();
        let problem = Problem::warning(
            "duplicate-member",
            format!(
                "A second process at {address} uses the identity of member {name}, and is refused."
            ),
            "Stop that process, which probably runs on a copy of the member's machine. Leave the \
             member itself as it is. To test with a copy, use `conclave cluster recover --rehearsal`.",
        );
        Some(problem.on_member(&name))
    };
    raft.duplicates().into_iter().filter_map(problem).collect()
}
