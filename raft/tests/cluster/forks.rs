//! A voter on an old copy of its disk forms a majority with one that lags, while the voter with the newest entries is
//! down. When that one returns, it keeps its entries and stops, and the majority goes on.

use std::fs;
use std::time::Duration;

use conclave_raft::{Config, KnownMember, LOG_CONFLICT, Transport, apply_committed};
use conclave_storage::{Datadir, FailPoints, LogStore, StateStore, StorageError};

use crate::identity::{copy_folder, stop_failed};
use crate::support::{TestCluster, TestNode, config, next_tag};

/// Enough writes for a snapshot and a purge.
const MANY: usize = 250;

struct Fork {
    cluster: TestCluster,
    known: Vec<KnownMember>,
    /// The voter that is down.
    absent: u64,
    restored: u64,
    /// The last index that the absent voter has applied.
    applied: u64,
}

impl Fork {
    /// The absent voter has seen this many more elections, and has `writes` more entries.
    async fn create(elections: usize, writes: usize) -> Self {
        let mut cluster = TestCluster::start(3).await;
        let known: Vec<_> = cluster.node(1).handle().members().members.values().cloned().collect();
        cluster.wait_converged().await;
        let absent = cluster.leader().await;
        let (restored, lagging) = (absent % 3 + 1, (absent + 1) % 3 + 1);
        cluster.node_mut(lagging).stop().await;
        let old = tempfile::tempdir().unwrap();
        cluster.restart(restored, |node| copy_folder(node.folder.path(), old.path())).await;
        for _ in 0..elections {
            let leader = cluster.leader().await;
            cluster.node(leader).handle().transfer_leader(None).await.unwrap();
        }
        for _ in 0..writes {
            drop(cluster.write(absent, next_tag()).await);
        }
        cluster.wait_converged().await;
        if writes == MANY {
            wait_until(|| has_purged(cluster.node(absent), 100)).await;
        }
        let applied = cluster.node(absent).state().applied_index();
        cluster.node_mut(absent).stop().await;
        cluster.node_mut(restored).stop().await;
        cluster.node_mut(restored).folder = old;
        let mut fork = Self { cluster, known, absent, restored, applied };
        fork.start(restored).await;
        fork.start(lagging).await;
        fork.cluster.wait_converged().await;
        fork
    }

    async fn start(&mut self, id: u64) {
        let tls = self.cluster.authority.tls();
        self.cluster.node_mut(id).start(tls, &self.known).await;
    }

    /// Writes until the majority has purged its entries up to `index`. Returns the last tag.
    async fn write_until_purged(&self, index: u64) -> u64 {
        let mut tag = 0;
        while self.cluster.node(self.restored).state().applied_index() < index + 100 {
            tag = next_tag();
            drop(self.cluster.write(self.restored, tag).await);
        }
        self.cluster.wait_converged().await;
        wait_until(|| self.cluster.running().all(|node| has_purged(node, index + 1))).await;
        tag
    }

    /// Leaves a stopped node with only its log.
    fn damage(&self, id: u64) {
        let folder = self.cluster.node(id).folder.path();
        for name in ["state", "snapshots"] {
            fs::remove_dir_all(folder.join(name)).unwrap();
        }
        fs::write(folder.join("damaged"), "deleted").unwrap();
    }

    /// `None` if the repair takes longer.
    async fn repair(&self, id: u64, within: Duration) -> Option<Result<bool, StorageError>> {
        let node = self.cluster.node(id);
        let datadir = Datadir::open(node.folder.path(), FailPoints::default()).unwrap();
        let quic = node.bind(&self.cluster.authority.tls()).await;
        let config = Config { known_members: self.known.clone(), ..config(id) };
        let repair = conclave_raft::repair(&datadir, &config, &quic);
        let result = tokio::time::timeout(within, repair).await.ok();
        quic.close().await;
        result
    }

    async fn assert_only_the_absent_voter_stops(mut self) {
        self.start(self.absent).await;
        let failure = stop_failed(self.cluster.node_mut(self.absent)).await;
        assert!(failure.contains(LOG_CONFLICT), "{failure}");
        self.assert_absent_voter_keeps_its_entries().await;
    }

    async fn assert_absent_voter_keeps_its_entries(mut self) {
        let folder = self.cluster.node(self.absent).folder.path();
        let datadir = Datadir::open(folder, FailPoints::default()).unwrap();
        let (log, state) =
            (LogStore::open(&datadir).unwrap().0, StateStore::open(&datadir).unwrap());
        apply_committed(&log, &state).unwrap();
        assert_eq!(state.applied_index(), self.applied);
        drop((log, state, datadir));

        // Longer than the restored voter waits for one that has refused its disk.
        let since = tokio::time::Instant::now();
        while since.elapsed() < Duration::from_secs(8) {
            drop(self.cluster.write(self.restored, next_tag()).await);
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        let (tls, known) = (self.cluster.authority.tls(), self.known.clone());
        let error = self.cluster.node_mut(self.absent).try_start(tls, &known).await.unwrap_err();
        assert!(error.to_string().contains(LOG_CONFLICT), "{error}");
        self.cluster.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn voter_keeps_committed_entries_that_the_majority_lacks() {
    Fork::create(0, 5).await.assert_only_the_absent_voter_stops().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snapshot_does_not_replace_committed_entries_that_the_majority_lacks() {
    let fork = Fork::create(0, 2).await;
    fork.write_until_purged(fork.applied).await;
    fork.assert_only_the_absent_voter_stops().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fork_is_found_although_the_old_disk_has_forgotten_an_election() {
    Fork::create(1, 5).await.assert_only_the_absent_voter_stops().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_that_needs_the_absent_voter_for_its_majority_cannot_replace_its_state() {
    let mut fork = Fork::create(0, 2).await;
    fork.write_until_purged(fork.applied).await;
    let lagging = 6 - fork.absent - fork.restored;
    fork.cluster.node_mut(fork.restored).stop().await;
    fork.cluster.node_mut(lagging).stop().await;
    fork.start(lagging).await;
    fork.start(fork.absent).await;
    let absent = fork.cluster.node(fork.absent);
    wait_until(|| absent.handle().conflicting_member() == Some(lagging)).await;
    assert_eq!(absent.state().applied_index(), fork.applied);
    fork.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repair_does_not_replace_committed_entries_that_the_majority_lacks() {
    let mut fork = Fork::create(0, MANY).await;
    fork.write_until_purged(fork.applied).await;
    fork.damage(fork.absent);
    for _ in 0..2 {
        let error = fork.repair(fork.absent, Duration::from_mins(1)).await.unwrap().unwrap_err();
        assert!(error.to_string().contains(LOG_CONFLICT), "{error}");
        // The second attempt needs no voter.
        for id in 1..=3 {
            fork.cluster.node_mut(id).stop().await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repair_waits_for_a_voter_on_its_own_branch() {
    let mut fork = Fork::create(0, MANY).await;
    let lagging = 6 - fork.absent - fork.restored;
    let tag = fork.write_until_purged(20).await;
    fork.cluster.node_mut(fork.restored).stop().await;
    fork.cluster.node_mut(lagging).stop().await;
    fork.damage(lagging);
    fork.start(fork.absent).await;
    assert!(fork.repair(lagging, Duration::from_secs(3)).await.is_none());

    fork.cluster.node_mut(fork.absent).stop().await;
    fork.start(fork.restored).await;
    assert!(fork.repair(lagging, Duration::from_mins(1)).await.unwrap().unwrap());
    fork.start(lagging).await;
    fork.cluster.wait_converged().await;
    assert!(fork.cluster.has_write(lagging, tag));
    fork.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forked_voter_with_a_complete_log_repairs_itself_from_it() {
    let fork = Fork::create(0, 2).await;
    fork.damage(fork.absent);
    // The member has acknowledged a snapshot that is damaged now.
    let snapshot =
        fork.cluster.node(fork.absent).folder.path().join("snapshots/00000000000000000002-1");
    fs::create_dir_all(&snapshot).unwrap();
    fs::write(snapshot.join("manifest"), "damaged").unwrap();
    assert!(fork.repair(fork.absent, Duration::from_mins(1)).await.unwrap().unwrap());
    fork.assert_absent_voter_keeps_its_entries().await;
}

fn has_purged(node: &TestNode, index: u64) -> bool {
    node.handle().status().purged >= Some(index)
}

async fn wait_until(holds: impl Fn() -> bool) {
    let held = async {
        while !holds() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_mins(1), held).await.unwrap();
}
