//! Reads the processor time, bytes written and disk space that the servers, this generator and the machine use.

use std::collections::{HashMap, HashSet};
use std::ops::AddAssign;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;
use std::{fs, io};

/// Sums over a set of processes, since each began.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// User and system time.
    pub cpu: Duration,
    /// Bytes sent to the storage layer (`write_bytes`).
    pub written: u64,
}

impl Usage {
    /// What was used since `earlier`.
    #[must_use]
    pub fn since(self, earlier: Self) -> Self {
        Self {
            cpu: self.cpu.saturating_sub(earlier.cpu),
            written: self.written.saturating_sub(earlier.written),
        }
    }
}

impl AddAssign for Usage {
    fn add_assign(&mut self, other: Self) {
        self.cpu += other.cpu;
        self.written += other.written;
    }
}

/// The processes and all their descendants.
pub fn process_tree_usage(roots: &[u32]) -> Usage {
    process_tree(roots).into_iter().map(process_usage).fold(Usage::default(), |sum, one| Usage {
        cpu: sum.cpu + one.cpu,
        written: sum.written + one.written,
    })
}

/// This process alone.
pub fn own_usage() -> Usage {
    process_usage(std::process::id())
}

fn process_usage(pid: u32) -> Usage {
    let cpu = fs::read_to_string(format!("/proc/{pid}/stat"))
        .ok()
        .and_then(|text| ProcessStat::parse(&text))
        .map_or(Duration::ZERO, |stat| ticks_to_duration(stat.cpu_ticks));
    let written = fs::read_to_string(format!("/proc/{pid}/io"))
        .ok()
        .and_then(|text| {
            let line = text.lines().find_map(|line| line.strip_prefix("write_bytes: "))?;
            line.trim().parse().ok()
        })
        .unwrap_or(0);
    Usage { cpu, written }
}

/// `roots` and all their descendants.
pub fn process_tree(roots: &[u32]) -> Vec<u32> {
    let parents: Vec<(u32, u32)> = fs::read_dir("/proc")
        .into_iter()
        .flatten()
        .flatten()
        .filter_map(|entry| entry.file_name().to_str()?.parse().ok())
        .filter_map(|pid: u32| {
            let text = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
            Some((pid, ProcessStat::parse(&text)?.parent))
        })
        .collect();
    let mut family = roots.to_vec();
    let mut next = 0;
    while next < family.len() {
        let parent = family[next];
        next += 1;
        for (pid, of) in &parents {
            if *of == parent && !family.contains(pid) {
                family.push(*pid);
            }
        }
    }
    family
}

/// The CPU time of each thread of some processes, in nanoseconds. The clock ticks of [`Usage`] are too coarse for an
/// idle process.
pub struct ThreadTimes(HashMap<u32, u64>);

impl ThreadTimes {
    /// The times now; `None` if the kernel does not report them.
    pub fn of(pids: &[u32]) -> Option<Self> {
        let threads = pids.iter().flat_map(|pid| fs::read_dir(format!("/proc/{pid}/task")));
        let times = threads.flatten().flatten().filter_map(|thread| {
            let text = fs::read_to_string(thread.path().join("schedstat")).ok()?;
            Some((
                thread.file_name().to_str()?.parse().ok()?,
                text.split(' ').next()?.parse().ok()?,
            ))
        });
        Some(Self(times.collect())).filter(|times| !times.0.is_empty())
    }

    /// The time used since `earlier`, except by threads that have exited.
    pub fn since(&self, earlier: &Self) -> Duration {
        let before = |thread| earlier.0.get(thread).copied().unwrap_or(0);
        let used = self.0.iter().map(|(thread, time)| time.saturating_sub(before(thread)));
        Duration::from_nanos(used.sum())
    }
}

/// The size of all files below a directory. A file with several hard links is counted once.
pub fn directory_bytes(root: &Path) -> io::Result<u64> {
    let (mut bytes, mut seen, mut pending) = (0, HashSet::new(), vec![root.to_owned()]);
    while let Some(directory) = pending.pop() {
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            let metadata = entry.metadata()?;
            if metadata.is_dir() {
                pending.push(entry.path());
            } else if seen.insert(metadata.ino()) {
                bytes += metadata.len();
            }
        }
    }
    Ok(bytes)
}

/// Two fields of `/proc/<pid>/stat`.
struct ProcessStat {
    parent: u32,
    cpu_ticks: u64,
}

impl ProcessStat {
    fn parse(text: &str) -> Option<Self> {
        // The second field is the name in parentheses and may itself hold anything.
        let rest = &text[text.rfind(')')? + 1..];
        let fields: Vec<&str> = rest.split_ascii_whitespace().collect();
        let number = |index: usize| fields.get(index)?.parse::<u64>().ok();
        // Counted from the state, which is field 3 of proc(5): parent 4, utime 14, stime 15.
        Some(Self { parent: u32::try_from(number(1)?).ok()?, cpu_ticks: number(11)? + number(12)? })
    }
}

fn ticks_to_duration(count: u64) -> Duration {
    let per_second = rustix::param::clock_ticks_per_second().max(1);
    Duration::from_nanos(count.saturating_mul(1_000_000_000) / per_second)
}

/// Processor time of the whole machine, from the first line of `/proc/stat`.
#[derive(Clone, Copy, Debug, Default)]
pub struct MachineCpu {
    busy: u64,
    idle: u64,
    stolen: u64,
}

/// How the machine's processors spent an interval, as shares of one.
#[derive(Clone, Copy, Debug, serde::Serialize)]
pub struct MachineShares {
    /// Running anything at all.
    pub busy: f64,
    /// Nothing to run, or waiting for a disk.
    pub idle: f64,
    /// Taken by the hypervisor for others.
    pub stolen: f64,
}

impl MachineCpu {
    /// The counters now.
    pub fn now() -> Self {
        fs::read_to_string("/proc/stat")
            .ok()
            .and_then(|text| Self::parse(&text))
            .unwrap_or_default()
    }

    fn parse(text: &str) -> Option<Self> {
        let line = text.lines().next()?.strip_prefix("cpu ")?;
        let fields: Vec<u64> =
            line.split_ascii_whitespace().filter_map(|field| field.parse().ok()).collect();
        let &[user, nice, system, idle, waiting, hard, soft, stolen, ..] = fields.as_slice() else {
            return None;
        };
        Some(Self { busy: user + nice + system + hard + soft, idle: idle + waiting, stolen })
    }

    /// The time spent since `earlier`.
    #[must_use]
    pub fn since(self, earlier: Self) -> Self {
        Self {
            busy: self.busy.saturating_sub(earlier.busy),
            idle: self.idle.saturating_sub(earlier.idle),
            stolen: self.stolen.saturating_sub(earlier.stolen),
        }
    }

    /// How this time was spent.
    pub fn shares(self) -> MachineShares {
        let all = (self.busy + self.idle + self.stolen).max(1) as f64;
        let share = |ticks: u64| ticks as f64 / all;
        MachineShares { busy: share(self.busy), idle: share(self.idle), stolen: share(self.stolen) }
    }
}

impl AddAssign for MachineCpu {
    fn add_assign(&mut self, other: Self) {
        self.busy += other.busy;
        self.idle += other.idle;
        self.stolen += other.stolen;
    }
}

/// How many processors this process may use.
pub fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, std::num::NonZero::get)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stat_line_is_parsed_when_the_name_contains_brackets() {
        let text = "42 (a) b) (c) S 7 1 1 0 -1 4194560 5 0 0 0 120 30 0 0 20 0 9 0 1 2 3";
        let stat = ProcessStat::parse(text).unwrap();
        assert_eq!((stat.parent, stat.cpu_ticks), (7, 150));
        assert!(ProcessStat::parse("nonsense").is_none());
    }

    #[test]
    fn machine_shares_add_up_to_one() {
        let before = MachineCpu::parse("cpu  10 0 10 100 0 0 0 0 0 0\n").unwrap();
        let after = MachineCpu::parse("cpu  50 0 20 140 5 0 0 5 0 0\n").unwrap();
        let shares = after.since(before).shares();
        assert!((shares.busy - 0.5).abs() < 1e-9, "{shares:?}");
        assert!((shares.idle - 0.45).abs() < 1e-9, "{shares:?}");
        assert!((shares.stolen - 0.05).abs() < 1e-9, "{shares:?}");
    }

    #[test]
    fn thread_that_exits_does_not_reduce_the_time_of_the_others() {
        let before = ThreadTimes([(1, 10), (2, 500)].into());
        let after = ThreadTimes([(1, 30), (3, 5)].into());
        assert_eq!(after.since(&before), Duration::from_nanos(25));
    }

    #[test]
    fn hard_links_are_counted_once() {
        let root = tempfile::tempdir().unwrap();
        let path = |name| root.path().join(name);
        fs::create_dir(path("snapshot")).unwrap();
        fs::write(path("table"), [0; 100]).unwrap();
        fs::write(path("snapshot/manifest"), [0; 7]).unwrap();
        fs::hard_link(path("table"), path("snapshot/table")).unwrap();
        assert_eq!(directory_bytes(root.path()).unwrap(), 107);
    }

    #[test]
    fn process_tree_contains_its_root() {
        let own = std::process::id();
        assert!(process_tree(&[own]).contains(&own));
        assert!(process_tree(&[1]).len() > 1);
    }
}
