//! Crash tests at every durable step: acknowledged data survives, stored data is intact, and replaying the
//! log gives the same state. The same checks must find each of the seeded bugs.

use std::sync::Arc;

use conclave_storage::disk::sim::SimDisk;
use conclave_storage::failpoint::{Action, POINTS};
use conclave_storage::state::StateHash;
use conclave_storage::{
    CommittedEntry, Datadir, EntryKind, FailPoints, LogRecord, LogStore, SeededBug, SnapshotImport,
    StateStore, StorageError,
};

use crate::fixtures::{account_and_variable_entries, issue_token, set_secret, simulated_datadir};

/// What the node has acknowledged.
#[derive(Default, Clone)]
struct Acknowledged {
    vote: u64,
    durable: Option<u64>,
    purged: Option<u64>,
}

/// The history that every run applies.
struct TestHistory {
    entries: Vec<CommittedEntry>,
    hashes: Vec<StateHash>,
}

impl TestHistory {
    fn new(len: u64) -> Self {
        let mut entries = account_and_variable_entries();
        for index in entries.len() as u64..len {
            entries.push(if index % 3 == 0 { set_secret(index) } else { issue_token(index) });
        }
        let disk = SimDisk::new(9);
        let store = StateStore::open(&simulated_datadir(&disk).0).unwrap();
        let hashes = entries
            .iter()
            .map(|entry| {
                store.apply(std::slice::from_ref(entry)).unwrap();
                store.state_hash().unwrap()
            })
            .collect();
        Self { entries, hashes }
    }

    fn record(&self, index: usize) -> LogRecord {
        let entry = &self.entries[index];
        let payload = match &entry.kind {
            EntryKind::Command(bytes) | EntryKind::Membership(bytes) => bytes.clone(),
            EntryKind::Blank => bytes::Bytes::new(),
        };
        LogRecord { index: entry.index, log_id: entry.log_id.clone(), payload }
    }
}

fn stray(index: u64) -> LogRecord {
    LogRecord { index, log_id: "x".into(), payload: "stray".into() }
}

fn is_stray(record: &LogRecord) -> bool {
    *record == stray(record.index)
}

/// Opens a node after a crash, checks everything it had acknowledged, and applies the rest of its log.
fn recover(
    datadir: &Datadir,
    history: &TestHistory,
    promised: &Acknowledged,
) -> Result<(LogStore, StateStore), String> {
    let (log, _) = LogStore::open(datadir).map_err(|fault| fault.to_string())?;
    let state = StateStore::open(datadir).map_err(|fault| fault.to_string())?;
    let vote = log.vote().map_or(0, |vote| u64::from_be_bytes(vote[..].try_into().unwrap()));
    if vote < promised.vote {
        return Err(format!("vote {} was saved, {vote} is there", promised.vote));
    }
    let last = log.last().map(|(index, _)| index);
    if last < promised.durable {
        return Err(format!("{:?} was durable, the log ends at {last:?}", promised.durable));
    }
    let applied = state.applied().map(|mark| mark.index);
    log.check_no_gap_after(applied).map_err(|fault| fault.to_string())?;
    // The state may be older or newer than the log; both must be a prefix of the history.
    if let Some(applied) = applied {
        let hash = state.state_hash().map_err(|fault| fault.to_string())?;
        if hash != history.hashes[usize::try_from(applied).unwrap()] {
            return Err(format!("the state at {applied} is not what it was"));
        }
    }
    let from = applied.map_or(0, |applied| applied + 1);
    let replay = log.read(from..u64::MAX, usize::MAX).map_err(|fault| fault.to_string())?;
    for record in replay {
        let index = usize::try_from(record.index).unwrap();
        if is_stray(&record) && Some(record.index) > promised.durable {
            // Its truncation was not durable yet; a leader would truncate it again.
            log.truncate_after(record.index.checked_sub(1)).map_err(|fault| fault.to_string())?;
            break;
        }
        if record != history.record(index) {
            return Err(format!("log entry {index} is not what was appended"));
        }
        state.apply(&history.entries[index..=index]).map_err(|fault| fault.to_string())?;
        if state.state_hash().map_err(|fault| fault.to_string())? != history.hashes[index] {
            return Err(format!("replay up to {index} gave another state"));
        }
    }
    Ok((log, state))
}

/// Runs a node until the first error: votes, appends, truncations, applies, snapshots, purges.
fn run_node(
    datadir: &Datadir,
    history: &TestHistory,
    promised: &mut Acknowledged,
) -> Result<(), StorageError> {
    let (log, _) = LogStore::open(datadir)?;
    let state = StateStore::open(datadir)?;
    let mut next = log.last().map_or(0, |(index, _)| index + 1);
    let end = history.entries.len() as u64;
    for round in 0.. {
        let vote = promised.vote + 1;
        log.save_vote(&vote.to_be_bytes())?;
        promised.vote = vote;
        // Entries of another leader, which are truncated again.
        if round % 3 == 1 && next > 0 && next < end {
            let strays: Vec<LogRecord> = (next..next + 5).map(stray).collect();
            log.append(&strays)?;
            log.sync()?;
            log.truncate_after(Some(next - 1))?;
        }
        let upto = (next + 3).min(end);
        let records: Vec<LogRecord> =
            (next..upto).map(|index| history.record(usize::try_from(index).unwrap())).collect();
        log.append(&records)?;
        next = upto;
        log.sync()?;
        promised.durable = Some(next - 1);
        let applied = state.applied().map_or(0, |mark| mark.index + 1);
        let (from, to) = (usize::try_from(applied).unwrap(), usize::try_from(next).unwrap());
        state.apply(&history.entries[from..to])?;
        if round % 2 == 1 {
            let snapshot = state.build_snapshot()?;
            let mark = snapshot.mark();
            log.purge_upto(mark.index, &mark.log_id)?;
            promised.purged = Some(mark.index);
        }
        if next == end {
            return Ok(());
        }
    }
    Ok(())
}

fn arm_crash(points: &FailPoints, disk: &SimDisk, point: &str, nth: u32, seed: u64) {
    let disk = disk.clone();
    points.arm_action(point, nth, Action::Call(Arc::new(move || disk.crash(seed))));
}

#[test]
fn acknowledged_writes_survive_crash_at_every_fail_point() {
    let history = TestHistory::new(40);
    for point in POINTS {
        for seed in 0..12_u64 {
            let disk = SimDisk::new(seed);
            let (datadir, points) = simulated_datadir(&disk);
            let nth = 1 + u32::try_from(seed % 6).unwrap();
            arm_crash(&points, &disk, point, nth, seed);
            let mut promised = Acknowledged::default();
            let lived = run_node(&datadir, &history, &mut promised);
            if lived.is_ok() {
                disk.crash(seed);
            }
            // The node restarts, finishes the history, and crashes once more.
            let (datadir, _) = simulated_datadir(&disk);
            recover(&datadir, &history, &promised).unwrap_or_else(|wrong| {
                panic!("crash at {point}, hit {nth}, seed {seed}: {wrong}")
            });
            run_node(&datadir, &history, &mut promised).unwrap();
            disk.crash(seed + 100);
            let (datadir, _) = simulated_datadir(&disk);
            let (_, state) = recover(&datadir, &history, &promised).unwrap();
            assert_eq!(&state.state_hash().unwrap(), history.hashes.last().unwrap());
        }
    }
}

#[test]
fn crash_during_snapshot_install_leaves_old_or_new_state() {
    let history = TestHistory::new(30);
    let source = SimDisk::new(1);
    let leader = StateStore::open(&simulated_datadir(&source).0).unwrap();
    leader.apply(&history.entries).unwrap();
    let snapshot = leader.build_snapshot().unwrap();
    let manifest = snapshot.manifest().encode();
    for point in POINTS.iter().filter(|point| point.contains("import") || point.contains("install"))
    {
        for seed in 0..20 {
            let disk = SimDisk::new(seed);
            let (datadir, points) = simulated_datadir(&disk);
            let state = StateStore::open(&datadir).unwrap();
            state.apply(&history.entries[..10]).unwrap();
            state.build_snapshot().unwrap();
            arm_crash(&points, &disk, point, 1, seed);
            let installed = copy_snapshot(&datadir, &snapshot, &manifest)
                .and_then(|received| state.install_snapshot(&received));
            assert!(installed.is_err(), "{point} is not passed");
            drop(state);
            let state = StateStore::open(&simulated_datadir(&disk).0).unwrap();
            let index = usize::try_from(state.applied_index()).unwrap();
            assert!(index == 9 || index == 29, "{point}: {index}");
            assert_eq!(state.state_hash().unwrap(), history.hashes[index], "{point}");
            state.apply(&history.entries[index + 1..]).unwrap();
            assert_eq!(&state.state_hash().unwrap(), history.hashes.last().unwrap());
        }
    }
}

/// Copies a snapshot the way a peer sends it.
pub(crate) fn copy_snapshot(
    datadir: &Datadir,
    snapshot: &conclave_storage::SnapshotFiles,
    manifest: &[u8],
) -> Result<Arc<conclave_storage::SnapshotFiles>, StorageError> {
    let mut import = SnapshotImport::begin(datadir, manifest)?;
    while let Some((file, offset)) = import.next_chunk() {
        let chunk = snapshot.read_chunk(file, offset, 1000)?;
        import.write_chunk(file, offset, &chunk)?;
    }
    import.finish()
}

/// Runs and crashes a node with a seeded bug, and returns the error that recovery finds.
fn error_found_with(bug: SeededBug) -> Option<String> {
    let history = TestHistory::new(40);
    for seed in 0..200 {
        let disk = SimDisk::new(seed);
        let (datadir, points) = simulated_datadir(&disk);
        points.seed_bug(bug);
        let nth = 8 + u32::try_from(seed % 40).unwrap();
        if bug == SeededBug::FsyncErrorIgnored {
            disk.fail_sync(nth);
        } else if bug == SeededBug::WriteErrorSwallowed {
            disk.fail_write(nth);
        }
        let at = ["log.append.before", "state.apply.before", "vote.save.before"];
        let at = at[usize::try_from(seed % 3).unwrap()];
        arm_crash(&points, &disk, at, 1 + u32::try_from(seed % 11).unwrap(), seed);
        let mut promised = Acknowledged::default();
        drop(run_node(&datadir, &history, &mut promised));
        disk.crash(seed);
        let (datadir, _) = simulated_datadir(&disk);
        if let Err(wrong) = recover(&datadir, &history, &promised) {
            return Some(wrong);
        }
    }
    None
}

#[test]
fn seeded_storage_bugs_are_detected() {
    for bug in [
        SeededBug::SkipVoteSync,
        SeededBug::SkipLogSync,
        SeededBug::AckBeforeFlush,
        SeededBug::AppliedIndexInSeparateWrite,
        SeededBug::IgnoreTruncate,
        SeededBug::FsyncErrorIgnored,
        SeededBug::WriteErrorSwallowed,
    ] {
        assert!(error_found_with(bug).is_some(), "{bug:?} was not caught");
    }
}
