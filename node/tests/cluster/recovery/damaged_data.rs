//! Tests that a node with damaged or deleted files stops, and that no other node does.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use conclave_storage::{Datadir, FailPoints, LogStore, StateStore};
use reqwest::Method;

use super::{SECRET, client, init, path, run, start};
use crate::fixture::{Client, Daemon, LOOPBACK_NAMES, Machine};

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

/// Makes new members need the snapshot of a stopped node.
fn purge_log(machine: &Machine) {
    let datadir = Datadir::open(&machine.path("data"), FailPoints::new()).unwrap();
    let snapshot = StateStore::open(&datadir).unwrap().current_snapshot().unwrap();
    let (log, _) = LogStore::open(&datadir).unwrap();
    log.purge_upto(snapshot.mark().index, &snapshot.mark().log_id).unwrap();
    log.close().unwrap();
}

fn log(machine: &Machine) -> String {
    fs::read_to_string(machine.path("server.log")).unwrap()
}

#[tokio::test]
async fn read_of_a_damaged_value_stops_the_node_for_as_long_as_the_damage_lasts() {
    let machine = Machine::new(LOOPBACK_NAMES);
    let (mut server, admin) = start_with_snapshot(&machine).await;
    let table = largest_table(&machine, "data/state");
    flip_bit(&table);
    for version in 1..=VERSIONS {
        let read = admin.get(&format!("/secrets/dev/variable/{SECRET}?version={version}"));
        drop(read.send_once().await);
    }
    assert_eq!(server.exit_code().await, EXIT_FAULT);
    assert_eq!(machine.start().exit_code().await, EXIT_FAULT);

    flip_bit(&table);
    let _server = start(&machine).await;
    assert!(!machine.path("data/damaged").exists());
}

#[tokio::test]
async fn node_with_a_damaged_table_writes_no_backup() {
    let machine = Machine::new(LOOPBACK_NAMES);
    let (mut server, _) = start_with_snapshot(&machine).await;
    flip_bit(&largest_table(&machine, "data/state"));
    let created = machine.cli(&["backup", "create", "--out", "new.backup"]).await;
    assert!(!machine.path("new.backup").exists(), "{}", created.stdout);
    assert_eq!(server.exit_code().await, EXIT_FAULT);
}

#[tokio::test]
async fn damaged_snapshot_stops_its_sender_and_not_its_receiver() {
    let leader = Machine::new(LOOPBACK_NAMES);
    let (server, admin) = start_with_snapshot(&leader).await;
    drop(server);
    purge_log(&leader);
    let mut sender = start(&leader).await;
    let new = Machine::new(LOOPBACK_NAMES);
    let (name, seed) = (new.name(), path(&new, "seed"));
    run(&leader, &["cluster", "seed", "--role=follower", "--name", &name, "--out", &seed]).await;
    run(&new, &["cluster", "join", "--seed", &seed]).await;
    // The table is a hard link, and the database's own file must stay intact.
    let (table, copy) = (largest_table(&leader, "data/snapshots"), leader.path("copy"));
    fs::copy(&table, &copy).unwrap();
    flip_bit(&copy);
    fs::rename(copy, &table).unwrap();

    let _receiver = new.start();
    assert_eq!(sender.exit_code().await, EXIT_FAULT);
    assert!(log(&leader).contains("Keep the data directory"), "{}", log(&leader));
    assert!(!log(&new).contains("rebuild this node"), "{}", log(&new));
    assert_eq!(leader.start().exit_code().await, EXIT_FAULT);
    let snapshot = table.ancestors().nth(2).unwrap();
    assert!(log(&leader).contains(snapshot.file_name().unwrap().to_str().unwrap()));

    fs::remove_dir_all(snapshot).unwrap();
    let _sender = start(&leader).await;
    new.wait_until_ready().await;
    assert!(admin.secret(SECRET).await.starts_with('9'));
}

#[tokio::test]
async fn deleted_directory_stops_the_node_and_a_deleted_log_acknowledges_no_write() {
    let machine = Machine::new(LOOPBACK_NAMES);
    let (mut server, admin) = start_with_snapshot(&machine).await;
    // The log still has every entry, so these two can be created again.
    for directory in ["data/snapshots", "data/state"] {
        fs::remove_dir_all(machine.path(directory)).unwrap();
        assert_eq!(server.exit_code().await, EXIT_FAULT, "{directory}");
        server = start(&machine).await;
        assert!(admin.secret(SECRET).await.starts_with('9'));
    }
    fs::remove_dir_all(machine.path("data/log")).unwrap();
    let write = admin.secret_request(Method::POST, SECRET).body("lost").send_once().await;
    assert!(!write.is_ok_and(|response| response.status.is_success()));
    assert_eq!(server.exit_code().await, EXIT_FAULT);
    assert_eq!(machine.start().exit_code().await, EXIT_FAULT);
}
