//! A voter on an old copy of its disk forms a majority with one that lags, while the voter with the newest entries is
//! down. When that one returns, it keeps its entries and stops, and the majority goes on.

use std::time::Duration;

use conclave_raft::{KnownMember, LOG_CONFLICT, apply_committed};
use conclave_storage::{Datadir, FailPoints, LogStore, StateStore};

use crate::identity::{copy_folder, stop_failed};
use crate::support::{TestCluster, next_tag};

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

    async fn assert_only_the_absent_voter_stops(mut self) {
        self.start(self.absent).await;
        let failure = stop_failed(self.cluster.node_mut(self.absent)).await;
        assert!(failure.contains(LOG_CONFLICT), "{failure}");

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
    for _ in 0..250 {
        drop(fork.cluster.write(fork.restored, next_tag()).await);
    }
    fork.assert_only_the_absent_voter_stops().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fork_is_found_although_the_old_disk_has_forgotten_an_election() {
    Fork::create(1, 5).await.assert_only_the_absent_voter_stops().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_that_needs_the_absent_voter_for_its_majority_cannot_replace_its_state() {
    let mut fork = Fork::create(0, 2).await;
    for _ in 0..250 {
        drop(fork.cluster.write(fork.restored, next_tag()).await);
    }
    let lagging = 6 - fork.absent - fork.restored;
    fork.cluster.wait_converged().await;
    wait_until(|| fork.cluster.node(lagging).handle().status().purged > Some(fork.applied)).await;
    fork.cluster.node_mut(fork.restored).stop().await;
    fork.cluster.node_mut(lagging).stop().await;
    fork.start(lagging).await;
    fork.start(fork.absent).await;
    let absent = fork.cluster.node(fork.absent);
    wait_until(|| absent.handle().conflicting_member() == Some(lagging)).await;
    assert_eq!(absent.state().applied_index(), fork.applied);
    fork.cluster.stop().await;
}

async fn wait_until(holds: impl Fn() -> bool) {
    let held = async {
        while !holds() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_mins(1), held).await.unwrap();
}
