//! Tests of unreadable commands, of replaying and purging the log, and of announcing commits.

use std::path::Path;
use std::process;
use std::time::Duration;

use conclave_domain::model::command::{self, Command};
use conclave_domain::model::feature_level::LEADER_VALIDATES_COMMANDS;
use conclave_domain::model::kv::{KvCommand, KvPath};
use conclave_domain::model::outcome;
use conclave_domain::types::id::AccountName;
use conclave_raft::{Config, NodeRole, ProposeError, apply_committed};
use conclave_storage::{Datadir, FailPoints, LogStore, Premise, StateStore};
use tokio::time::Instant;

use crate::support::{TestCluster, envelope, large_command, next_tag};

/// A command that no program can read.
const UNREADABLE: [u8; 3] = [250, 1, 2];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unreadable_command_is_refused_before_the_log() {
    let cluster = TestCluster::start(2).await;
    for id in [1, 2] {
        let refused = cluster.node(id).handle().propose(UNREADABLE.to_vec()).await.unwrap_err();
        assert!(matches!(refused, ProposeError::Unreadable(_)), "{refused}");
        let tag = next_tag();
        drop(cluster.write(id, tag).await);
        cluster.wait_converged().await;
        assert!(cluster.has_write(1, tag) && cluster.has_write(2, tag));
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unreadable_command_in_log_is_skipped_at_every_start() {
    let mut cluster = TestCluster::at_level(LEADER_VALIDATES_COMMANDS - 1, 1).await;
    cluster.restart(1, |node| node.checks_commands = false).await;
    cluster.add(NodeRole::Follower).await;
    let committed = cluster.node(1).handle().propose(UNREADABLE.to_vec()).await.unwrap();
    let refusal = outcome::codec::decode(&committed.reply).unwrap().unwrap_err().to_string();
    assert!(refusal.contains(&format!("log entry {}", committed.index)), "{refusal}");
    let after = next_tag();
    drop(cluster.write(1, after).await);
    for id in [2, 1] {
        cluster.restart(id, |_| {}).await;
    }
    drop(cluster.write(1, next_tag()).await);
    cluster.wait_converged().await;
    assert!(cluster.has_write(1, after) && cluster.has_write(2, after));
    let hash = |id| cluster.node(id).state().state_hash().unwrap();
    assert_eq!(hash(1), hash(2));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn log_with_large_commands_is_purged_by_size() {
    const BYTES: usize = 256 << 10;
    let mut cluster = TestCluster::start(1).await;
    let by_bytes = |config: &mut conclave_raft::Config| {
        (config.snapshot_every, config.entries_kept) = (50_000, 25_000);
        (config.snapshot_bytes, config.bytes_kept) = (4 << 20, 2 << 20);
    };
    cluster.restart(1, |node| node.settings = by_bytes).await;
    let mut last = 0;
    for _ in 0..80 {
        let command = large_command(next_tag(), BYTES);
        last = cluster.node(1).handle().propose(command).await.unwrap().index;
    }
    // Of 20 MiB at most six stay, plus the entries that arrived during the last snapshot.
    let status = || cluster.node(1).handle().status();
    for _ in 0..1000 {
        if status().purged.is_some_and(|purged| purged + 40 >= last) {
            break;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let status = status();
    assert!(status.purged.is_some_and(|purged| purged + 40 >= last), "{last}: {status:?}");
    assert!(status.purged <= status.snapshot, "{status:?}");
    let follower = cluster.add(NodeRole::Follower).await;
    let after = next_tag();
    drop(cluster.write(1, after).await);
    cluster.wait_converged().await;
    assert!(cluster.has_write(follower, after));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_member_gets_a_fresh_snapshot_instead_of_a_long_log() {
    let mut cluster = TestCluster::start(1).await;
    let rarely =
        |config: &mut Config| (config.snapshot_every, config.entries_kept) = (50_000, 25_000);
    cluster.restart(1, |node| node.settings = rarely).await;
    // First without a snapshot, and then with an old one.
    for _ in 0..2 {
        let mut last = cluster.write(1, next_tag()).await.index;
        for _ in 0..12 {
            let command = large_command(next_tag(), 512 << 10);
            last = cluster.node(1).handle().propose(command).await.unwrap().index;
        }
        let follower = cluster.add(NodeRole::Follower).await;
        let snapshot = cluster.node(follower).state().current_snapshot().unwrap();
        assert!(snapshot.mark().index >= last);
        assert!(cluster.node(1).handle().status().purged <= Some(1), "others may need the log");
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_appends_a_command_only_if_its_premise_holds() {
    let cluster = TestCluster::start(3).await;
    let leader = cluster.leader().await;
    let standby = cluster.node(leader % 3 + 1);
    let path = KvPath::new(&AccountName::new("acct").unwrap(), "kv/app").unwrap();
    let (values, check_and_set, as_version) = Default::default();
    let write =
        Command::Kv(KvCommand::Write { path, values, replace: true, check_and_set, as_version });
    let propose = async |index| {
        let premise = standby.state().read(|view| Premise::of(view.state, index, &write)).unwrap();
        let bytes = command::codec::encode(&envelope(next_tag(), write.clone()));
        standby.handle().propose_if(bytes, premise).await
    };
    let changed = cluster.write(leader, next_tag()).await.index;
    assert_eq!(propose(changed - 1).await, Err(ProposeError::Deferred));
    cluster.node(leader).handle().propose(large_command(next_tag(), 1)).await.unwrap();
    // A leader that is short of processor time may be unable to check it.
    let give_up = Instant::now() + Duration::from_secs(30);
    while let Err(error) = propose(changed).await {
        assert!(Instant::now() < give_up, "{error}");
    }
    cluster.stop().await;
}

/// Opens a copy of a data directory, which is what a killed node would find.
fn open_copy(folder: &Path, copy: &Path) -> (LogStore, StateStore) {
    assert!(process::Command::new("cp").arg("-r").args([folder, copy]).status().unwrap().success());
    let datadir = Datadir::open(copy, FailPoints::default()).unwrap();
    (LogStore::open(&datadir).unwrap().0, StateStore::open(&datadir).unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn state_of_a_killed_node_is_replayed_and_that_of_a_stopped_one_is_complete() {
    let (mut cluster, copies) = (TestCluster::start(1).await, tempfile::tempdir().unwrap());
    let index = cluster.write(1, next_tag()).await.index;
    let hash = cluster.node(1).state().state_hash().unwrap();

    let (log, state) = open_copy(cluster.node(1).folder.path(), &copies.path().join("killed"));
    assert!(state.applied_index() < index);
    apply_committed(&log, &state).unwrap();
    assert_eq!(state.state_hash().unwrap(), hash);

    // The stores stay open, as they do until a process ends.
    cluster.node(1).handle().shutdown().await;
    let (_, state) = open_copy(cluster.node(1).folder.path(), &copies.path().join("stopped"));
    assert_eq!(state.state_hash().unwrap(), hash);
    cluster.node_mut(1).stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn last_commit_of_a_burst_reaches_a_follower_without_a_heartbeat() {
    let mut cluster = TestCluster::start(1).await;
    cluster.add(NodeRole::Follower).await;
    let rare_heartbeats = |config: &mut Config| {
        config.heartbeat = Duration::from_mins(10);
        (config.election_min, config.election_max) = (config.heartbeat * 3, config.heartbeat * 6);
    };
    let known: Vec<_> = cluster.node(1).handle().members().members.values().cloned().collect();
    let tls = cluster.authority.tls();
    let leader = cluster.node_mut(1);
    leader.stop().await;
    leader.settings = rare_heartbeats;
    leader.start(tls, &known).await;
    leader.handle().start_election().await.unwrap();
    for _burst in 0..5 {
        let mut last = 0;
        for _ in 0..20 {
            last = cluster.write(1, next_tag()).await.index;
        }
        cluster.node(2).handle().wait_applied(last, Duration::from_secs(20)).await.unwrap();
    }
    cluster.stop().await;
}
