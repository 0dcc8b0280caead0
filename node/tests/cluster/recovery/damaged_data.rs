//! Tests that a node repairs damaged or deleted files if that is safe, and otherwise stops and keeps them.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use conclave_storage::{Datadir, FailPoints, LogStore, StateStore};
use reqwest::Method;

use super::{SECRET, client, init, join, path, run, start};
use crate::fixture::{Client, Daemon, LOOPBACK_NAMES, Machine, wait_until};

const EXIT_FAULT: Option<i32> = Some(70);
const VERSIONS: usize = 10;

/// Starts a node whose largest table consists mostly of the versions of one secret.
async fn start_with_snapshot(machine: &Machine) -> (Daemon, Client) {
    let (server, key) = init(machine).await;
    let admin = client(machine).login("admin", &key).await;
    for version in 0..VERSIONS {
        admin.set_secret(SECRET, &version.to_string().repeat(200_000)).await;
    }
    run(machine, &["cluster", "snapshot"]).await;
    (server, admin)
}

fn files_below(path: PathBuf) -> Vec<PathBuf> {
    match fs::read_dir(&path) {
        Ok(entries) => entries.flat_map(|entry| files_below(entry.unwrap().path())).collect(),
        Err(_) => vec![path],
    }
}

fn largest_table(machine: &Machine, directory: &str) -> PathBuf {
    let files = files_below(machine.path(directory)).into_iter();
    let tables = files.filter(|file| file.extension().is_some_and(|ending| ending == "sst"));
    tables.max_by_key(|table| table.metadata().unwrap().len()).unwrap()
}

fn flip_bit(path: &Path) {
    let file = fs::File::options().read(true).write(true).open(path).unwrap();
    let (mut byte, middle) = ([0], file.metadata().unwrap().len() / 2);
    file.read_exact_at(&mut byte, middle).unwrap();
    file.write_all_at(&[byte[0] ^ 1], middle).unwrap();
}

/// A table is often a hard link, whose other name must stay intact.
fn flip_bit_of_a_copy(table: &Path) {
    let copy = table.with_extension("copy");
    fs::copy(table, &copy).unwrap();
    flip_bit(&copy);
    fs::rename(copy, table).unwrap();
}

/// Makes new members need the snapshot of a stopped node.
pub(super) fn purge_log(machine: &Machine) {
    let datadir = Datadir::open(&machine.path("data"), FailPoints::new()).unwrap();
    let snapshot = StateStore::open(&datadir).unwrap().current_snapshot().unwrap();
    let (log, _) = LogStore::open(&datadir).unwrap();
    log.purge_upto(snapshot.mark().index, &snapshot.mark().log_id).unwrap();
    log.close().unwrap();
}

fn log(machine: &Machine) -> String {
    fs::read_to_string(machine.path("server.log")).unwrap()
}

async fn read_all_versions(admin: &Client) {
    for version in 1..=VERSIONS {
        let read = admin.get(&format!("/secrets/dev/variable/{SECRET}?version={version}"));
        drop(read.send_once().await);
    }
}

async fn has_problem(machine: &Machine, code: &str) -> bool {
    let status = machine.cli(&["cluster", "status", "--output=json"]).await;
    status.stdout.contains(&format!("\"{code}\""))
}

/// Waits for the report of a repair, and ends it as an operator does.
async fn acknowledge_repair(machine: &Machine) {
    wait_until("the repair is reported", async || has_problem(machine, "storage-repaired").await)
        .await;
    machine.wait_until_ready().await;
    fs::remove_dir_all(machine.path("data/set-aside")).unwrap();
    wait_until("the report ends", async || !has_problem(machine, "storage-repaired").await).await;
}

#[tokio::test]
async fn damaged_only_copy_stops_the_node_for_as_long_as_the_damage_lasts() {
    let machine = Machine::new(LOOPBACK_NAMES);
    let (server, admin) = start_with_snapshot(&machine).await;
    drop(server);
    purge_log(&machine);
    let mut server = start(&machine).await;
    let table = largest_table(&machine, "data/state");
    flip_bit(&table);
    read_all_versions(&admin).await;
    assert_eq!(server.exit_code().await, EXIT_FAULT);
    assert_eq!(machine.start().exit_code().await, EXIT_FAULT);
    assert!(log(&machine).contains("conclave backup restore"), "{}", log(&machine));

    flip_bit(&table);
    let _server = start(&machine).await;
    assert!(!machine.path("data/damaged").exists() && !machine.path("data/set-aside").exists());
}

#[tokio::test]
async fn node_with_a_damaged_table_writes_no_backup_and_repairs_itself_from_its_log() {
    let machine = Machine::new(LOOPBACK_NAMES);
    let (_server, admin) = start_with_snapshot(&machine).await;
    flip_bit(&largest_table(&machine, "data/state"));
    let created = machine.cli(&["backup", "create", "--out", "new.backup"]).await;
    // The verification job may have found the damage first.
    let was_repaired = log(&machine).contains("storage.repaired");
    assert!(was_repaired || !machine.path("new.backup").exists(), "{}", created.stdout);
    acknowledge_repair(&machine).await;
    assert!(admin.secret(SECRET).await.starts_with('9'));
}

#[tokio::test]
async fn follower_takes_a_new_copy_from_the_voter_without_its_key_file() {
    let (voter, follower) = (Machine::new(LOOPBACK_NAMES), Machine::new(LOOPBACK_NAMES));
    let (_voter, admin) = start_with_snapshot(&voter).await;
    let server = join(&voter, &follower, &["--role=follower"]).await;
    run(&follower, &["cluster", "snapshot"]).await;
    // The restart for the repair must not need to be unsealed again.
    fs::remove_file(follower.path("master.key")).unwrap();
    // A compaction could remove a damaged table of the state before the node notices it.
    let damage = || {
        fs::remove_dir_all(follower.path("data/state")).unwrap();
        flip_bit(&largest_table(&follower, "data/snapshots"));
    };
    server.while_frozen(damage).await;
    acknowledge_repair(&follower).await;
    admin.set_secret(SECRET, "new").await;
    wait_until("both have the same state", async || {
        run(&voter, &["cluster", "state-hash"]).await["state_hash"].as_str().unwrap()
            == run(&follower, &["cluster", "state-hash"]).await["state_hash"]
    })
    .await;
    assert!(log(&voter).contains("sending a snapshot for a repair"), "{}", log(&voter));
}

#[tokio::test]
async fn sender_of_a_damaged_snapshot_replaces_it() {
    let leader = Machine::new(LOOPBACK_NAMES);
    let (server, admin) = start_with_snapshot(&leader).await;
    drop(server);
    purge_log(&leader);
    let _sender = start(&leader).await;
    let new = Machine::new(LOOPBACK_NAMES);
    let (name, seed) = (new.name(), path(&new, "seed"));
    run(&leader, &["cluster", "seed", "--role=follower", "--name", &name, "--out", &seed]).await;
    run(&new, &["cluster", "join", "--seed", &seed]).await;
    flip_bit_of_a_copy(&largest_table(&leader, "data/snapshots"));

    let _receiver = new.start();
    acknowledge_repair(&leader).await;
    assert!(!log(&new).contains("storage.damaged"), "{}", log(&new));
    new.wait_until_ready().await;
    assert!(admin.secret(SECRET).await.starts_with('9'));
}

#[tokio::test]
async fn deleted_state_is_created_again_and_a_deleted_log_acknowledges_no_write() {
    let machine = Machine::new(LOOPBACK_NAMES);
    let (server, admin) = start_with_snapshot(&machine).await;
    // A second snapshot may be in progress, which would simply replace the deleted one.
    drop(server);
    let mut server = start(&machine).await;
    // The log still has every entry, so these two can be created again.
    for directory in ["data/snapshots", "data/state"] {
        server.while_frozen(|| fs::remove_dir_all(machine.path(directory)).unwrap()).await;
        acknowledge_repair(&machine).await;
        assert!(admin.secret(SECRET).await.starts_with('9'));
    }
    fs::remove_dir_all(machine.path("data/log")).unwrap();
    let write = admin.secret_request(Method::POST, SECRET).body("lost").send_once().await;
    assert!(!write.is_ok_and(|response| response.status.is_success()));
    assert_eq!(server.exit_code().await, EXIT_FAULT);
    assert_eq!(machine.start().exit_code().await, EXIT_FAULT);
    assert!(log(&machine).contains("cluster seed --replace"), "{}", log(&machine));
}
