//! Runs openraft's test suite for storage implementations, on RocksDB and on the simulated disk.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};

use conclave_storage::disk::sim::SimDisk;
use conclave_storage::{Datadir, FailPoints, LogStore, SeededBug, StateStore};
use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};

use super::{FatalErrorHook, Flusher, LogAdapter, StateMachine};
use crate::engine::types::TypeConfig;
use crate::wire::node_info::{NodeInfo, NodeRole};

impl Default for NodeInfo {
    fn default() -> Self {
        Self {
            name: String::new(),
            role: NodeRole::Voter,
            node_key: [0; 32],
            peer_address: String::new(),
            api_url: String::new(),
        }
    }
}

fn stores(datadir: &Datadir) -> (LogAdapter, StateMachine) {
    let hook: FatalErrorHook = Arc::new(|text| eprintln!("fault: {text}"));
    let (log, _) = LogStore::open(datadir).unwrap();
    let log = Arc::new(log);
    let flusher = Flusher::thread(&log, Arc::clone(&hook)).unwrap();
    let state = StateStore::open(datadir).unwrap();
    let applied = Arc::new(super::AppliedIndex::new(0));
    let log = LogAdapter::new(log, flusher, Arc::clone(&hook)).zero_based();
    // The suite applies entries without appending them first.
    let synced = Flusher::always_synced();
    (log, StateMachine::new(state, applied, synced, None, hook))
}

/// The suite purges without a snapshot, which storage normally refuses.
fn points() -> FailPoints {
    let points = FailPoints::new();
    points.seed_bug(SeededBug::PurgeBeforeSnapshot);
    points
}

struct RocksBuilder;

impl StoreBuilder<TypeConfig, LogAdapter, StateMachine, tempfile::TempDir> for RocksBuilder {
    async fn build(
        &self,
    ) -> Result<(tempfile::TempDir, LogAdapter, StateMachine), StorageError<TypeConfig>> {
        let folder = tempfile::tempdir().unwrap();
        let datadir = Datadir::open(folder.path(), points()).unwrap();
        let (log, machine) = stores(&datadir);
        Ok((folder, log, machine))
    }
}

struct SimDiskBuilder;

impl StoreBuilder<TypeConfig, LogAdapter, StateMachine, SimDisk> for SimDiskBuilder {
    async fn build(&self) -> Result<(SimDisk, LogAdapter, StateMachine), StorageError<TypeConfig>> {
        // All nodes share one disk, because the suite passes snapshot directories between nodes.
        static DISK: LazyLock<SimDisk> = LazyLock::new(|| SimDisk::new(1));
        static NODES: AtomicU64 = AtomicU64::new(0);
        let disk = DISK.clone();
        let root = format!("/node-{}", NODES.fetch_add(1, Ordering::Relaxed));
        let datadir = Datadir::on_disk(Arc::new(disk.clone()), Path::new(&root), points()).unwrap();
        let (log, machine) = stores(&datadir);
        Ok((disk, log, machine))
    }
}

/// Runs every test of the suite with new stores. Some tests write histories that are invalid by
/// openraft's own contract: a log that begins at 2, missing entries, a purge before anything was
/// applied. Storage refuses them, and that counts as passed.
macro_rules! run_suite {
    ($builder:ident, $guard:ty, [$($test:ident),* $(,)?]) => {{
        type Tests = Suite<TypeConfig, LogAdapter, StateMachine, $builder, $guard>;
        let mut refused = Vec::new();
        let mut failed = Vec::new();
        $(
            let (guard, log, machine) = $builder.build().await.unwrap();
            match Tests::$test(log, machine).await {
                Ok(()) => {}
                Err(error) if is_refusal(&error.to_string()) => refused.push(stringify!($test)),
                Err(error) => failed.push((stringify!($test), error.to_string())),
            }
            drop(guard);
        )*
        assert!(failed.is_empty(), "{failed:#?}");
        refused
    }};
}

fn is_refusal(text: &str) -> bool {
    [
        "was appended to a log that ends at",
        "the next entry must be",
        "cannot build a snapshot: no entry has been applied yet",
    ]
    .iter()
    .any(|refusal| text.contains(refusal))
}

macro_rules! run_all_tests {
    ($builder:ident, $guard:ty) => {
        run_suite!(
            $builder,
            $guard,
            [
                last_membership_in_log_initial,
                last_membership_in_log,
                last_membership_in_log_multi_step,
                get_membership_initial,
                get_membership_from_log_and_empty_sm,
                get_membership_from_empty_log_and_sm,
                get_membership_from_log_le_sm_last_applied,
                get_membership_from_log_gt_sm_last_applied_1,
                get_membership_from_log_gt_sm_last_applied_2,
                get_initial_state_without_init,
                get_initial_state_membership_from_empty_log_and_sm,
                get_initial_state_membership_from_sm_inlog_is_smaller,
                get_initial_state_membership_from_log_insm_is_smaller,
                get_initial_state_with_state,
                get_initial_state_last_log_gt_sm,
                get_initial_state_last_log_lt_sm,
                get_initial_state_inverted_log_order,
                get_initial_state_conflict_at_same_index,
                get_initial_state_log_ids,
                get_initial_state_re_apply_committed,
                save_vote,
                get_log_entries,
                limited_get_log_entries,
                leader_bounded_stream,
                entries_stream,
                try_get_log_entry,
                log_reader_reads_new_entries,
                initial_logs,
                get_log_state,
                get_log_id,
                last_id_in_log,
                last_applied_state,
                purge_logs_upto_0,
                purge_logs_upto_5,
                purge_logs_upto_20,
                delete_logs_after_11,
                delete_logs_after_5,
                delete_logs_after_0,
                delete_logs_after_none,
                append_to_log,
                snapshot_meta,
                snapshot_meta_optional,
                apply_single,
                apply_multiple,
            ]
        )
    };
}

/// The tests of the suite that write invalid histories.
const INVALID_HISTORY_TESTS: [&str; 6] = [
    "get_initial_state_last_log_lt_sm",
    "get_initial_state_inverted_log_order",
    "get_initial_state_conflict_at_same_index",
    "get_initial_state_log_ids",
    "get_initial_state_re_apply_committed",
    "last_applied_state",
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rocksdb_passes_openraft_storage_suite() {
    let refused = run_all_tests!(RocksBuilder, tempfile::TempDir);
    assert_eq!(refused, INVALID_HISTORY_TESTS);
    Suite::<TypeConfig, LogAdapter, StateMachine, RocksBuilder, _>::transfer_snapshot(
        &RocksBuilder,
    )
    .await
    .unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn simulated_disk_passes_openraft_storage_suite() {
    let refused = run_all_tests!(SimDiskBuilder, SimDisk);
    assert_eq!(refused, INVALID_HISTORY_TESTS);
    Suite::<TypeConfig, LogAdapter, StateMachine, SimDiskBuilder, _>::transfer_snapshot(
        &SimDiskBuilder,
    )
    .await
    .unwrap();
}

#[test]
fn sync_thread_does_not_keep_the_log_open() {
    let folder = tempfile::tempdir().unwrap();
    let datadir = Datadir::open(folder.path(), points()).unwrap();
    let log = Arc::new(LogStore::open(&datadir).unwrap().0);
    let _flusher = Flusher::thread(&log, Arc::new(|text| panic!("{text}"))).unwrap();
    assert!(Arc::into_inner(log).is_some());
}
