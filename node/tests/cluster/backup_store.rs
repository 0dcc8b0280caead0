//! Tests of scheduled backups to a directory, and of restoring from it.

mod damaged_contents;

use std::collections::BTreeSet;
use std::fs;
use std::time::SystemTime;

use serde_json::Value;

use crate::fixture::{DevCluster, LOOPBACK_NAMES, Machine, Node, Output, wait_for, wait_until};

const SECRET: &str = "token";
const STORE: &str = "store";
const KEY: &str = "backup.key";
const CREATE: [&str; 3] = ["backup", "create", "--store"];
const EXIT_FAILED: i32 = 1;
const EXIT_USAGE: i32 = 2;
const EXIT_CONFIGURATION: i32 = 3;
const EXIT_NOT_FOUND: i32 = 6;
const EXIT_UNAVAILABLE: i32 = 8;
const EXIT_WARNING: i32 = 9;

fn path(cluster: &DevCluster, name: &str) -> String {
    cluster.path(name).to_str().unwrap().to_owned()
}

async fn generate_key(cluster: &DevCluster, name: &str) -> Output {
    cluster.admin_cli(&["backup", "key", "--out", &path(cluster, name)]).await
}

/// Replaces the node's `[backup]` section, and reloads the configuration.
async fn configure(node: &Node, section: &str) {
    let file = node.path("conclave.toml");
    let text = fs::read_to_string(&file).unwrap();
    let others = text.split("\n[backup]").next().unwrap();
    fs::write(file, format!("{others}{section}")).unwrap();
    node.operator_cli(&["config", "reload"]).await.assert_success();
}

fn section(cluster: &DevCluster, settings: &str) -> String {
    let (store, key) = (path(cluster, STORE), path(cluster, KEY));
    format!("\n[backup]\nto = '{store}'\nkey_file = '{key}'\nkeep_days = 0\n{settings}\n")
}

async fn json(node: &Node, arguments: &[&str]) -> Value {
    let output = node.operator_cli(&[arguments, &["--output", "json"]].concat()).await;
    serde_json::from_str(output.assert_success()).unwrap()
}

async fn list(node: &Node) -> Vec<Value> {
    serde_json::from_value(json(node, &["backup", "list"]).await).unwrap()
}

async fn wait_for_backups(node: &Node, count: usize) {
    wait_until("the scheduled backups exist", async || list(node).await.len() >= count).await;
}

/// Creates a backup in a later second than all earlier ones, so that `--before` can tell them apart.
async fn create(node: &Node) -> Value {
    let second = || SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs();
    let start = second();
    wait_until("the next second begins", async || second() > start).await;
    json(node, &CREATE).await
}

fn files(cluster: &DevCluster) -> BTreeSet<String> {
    let entries = fs::read_dir(cluster.path(STORE)).unwrap();
    let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    names.filter(|name| !name.starts_with(".conclave-store-")).collect()
}

/// The names of a backup's data file and of the file that marks it as verified.
fn files_of(backup: &Value) -> [String; 2] {
    let stem = backup["name"].as_str().unwrap().trim_end_matches(".backup");
    [format!("{stem}.backup"), format!("{stem}.json")]
}

/// Waits until the node reports exactly these problems with backups.
async fn wait_for_problems(node: &Node, expected: &[&str]) {
    wait_for(&format!("the problems are {expected:?}"), async || {
        let status = json(node, &["cluster", "status"]).await;
        let problems = status["health"]["problems"].as_array().unwrap();
        let codes = problems.iter().map(|problem| problem["code"].as_str().unwrap());
        let codes: Vec<_> = codes.filter(|code| code.starts_with("backup-")).collect();
        (codes == expected).then_some(()).ok_or_else(|| problems.clone())
    })
    .await;
}

async fn wait_for_status_text(node: &Node, text: &str) {
    wait_for(text, async || {
        let status = node.operator_cli(&["cluster", "status"]).await.stdout;
        status.contains(text).then_some(()).ok_or(status)
    })
    .await;
}

async fn wait_for_metric(node: &Node, sample: &str) {
    let metrics = node.client().get("/metrics");
    wait_until(sample, async || metrics.send().await.text().lines().any(|line| line == sample))
        .await;
}

#[track_caller]
fn assert_error(output: &Output, code: i32, subject: &str) {
    output.assert_exit_code(code);
    assert!(output.stderr.contains(subject), "{}", output.stderr);
}

async fn start_with_one_backup(settings: &str) -> DevCluster {
    let cluster = DevCluster::start().await;
    cluster.admin().await.load_policy(&format!("- !variable {SECRET}")).await;
    generate_key(&cluster, KEY).await.assert_success();
    fs::create_dir(cluster.path(STORE)).unwrap();
    configure(&cluster.nodes()[0], &section(&cluster, settings)).await;
    wait_for_backups(&cluster.nodes()[0], 1).await;
    cluster
}

#[tokio::test]
async fn retention_keeps_the_newest_backups_and_restore_selects_one_by_time() {
    let cluster = start_with_one_backup("keep = 2").await;
    let (node, admin) = (cluster.leader().await, cluster.admin().await);
    let [scheduled, _] = files_of(&list(node).await[0]);
    let other_cluster = format!("{}-{}", "0".repeat(32), scheduled.split_once('-').unwrap().1);
    let foreign = ["notes.json".to_owned(), format!("{scheduled}.copy"), other_cluster];
    for name in &foreign {
        cluster.write(&format!("{STORE}/{name}"), "foreign");
    }
    admin.set_secret(SECRET, "older").await;
    let older = create(node).await;
    admin.set_secret(SECRET, "newer").await;
    let newer = create(node).await;

    let kept = [files_of(&older), files_of(&newer)];
    assert_eq!(list(node).await.iter().map(files_of).collect::<Vec<_>>(), kept);
    assert_eq!(files(&cluster), kept.concat().into_iter().chain(foreign).collect());
    let time = |backup: &Value| backup["backup"]["made_at"].as_str().unwrap().to_owned();
    wait_for_status_text(node, &format!("backup     {}", time(&newer))).await;
    let (store, key) = (path(&cluster, STORE), path(&cluster, KEY));
    let file = format!("{store}/{}", kept[1][0]);
    node.operator_cli(&["backup", "verify", "--deep", &file]).await.assert_success();

    // Unmounting a volume leaves an empty directory.
    let volume = cluster.path("volume");
    fs::rename(&store, &volume).unwrap();
    fs::create_dir(&store).unwrap();
    assert_error(&node.operator_cli(&CREATE).await, EXIT_UNAVAILABLE, "not mounted");
    wait_for_problems(node, &["backup-failing"]).await;
    let timeline = kept[1][0].split('-').nth(1).unwrap();
    let listed = node.operator_cli(&["backup", "list", "--from", volume.to_str().unwrap()]).await;
    assert!(listed.assert_success().trim_end().ends_with(timeline));
    node.kill().await;
    fs::remove_dir(&store).unwrap();
    fs::rename(&volume, &store).unwrap();

    let restore = ["restore", "--from", &store, "--backup-key-file", &key];
    for (options, expected) in [(&["--before", &time(&older)][..], "older"), (&[], "newer")] {
        let machine = Machine::new(LOOPBACK_NAMES);
        machine.cli(&[&restore, options].concat()).await.assert_success();
        let _server = machine.start();
        let restored = machine.client(&cluster.path("root.pem"));
        assert_eq!(
            restored.login("admin", cluster.admin_key()).await.secret(SECRET).await,
            expected
        );
    }
    let too_early = [&restore[..], &["--before", "2020-01-01T00:00:00Z"]].concat();
    assert_error(&Machine::new(LOOPBACK_NAMES).cli(&too_early).await, EXIT_NOT_FOUND, &store);

    // A timeline that was replaced has the most recent backup.
    let rival =
        format!("{}-00000000-21000101T000000.000Z-1", kept[1][0].split('-').next().unwrap());
    for extension in ["backup", "json"] {
        cluster.write(&format!("{STORE}/{rival}.{extension}"), "rival");
    }
    let machine = Machine::new(LOOPBACK_NAMES);
    let ambiguous = machine.cli(&restore).await;
    for subject in ["--timeline", &rival, &kept[1][0]] {
        assert_error(&ambiguous, EXIT_USAGE, subject);
    }

    let (intact, selected) =
        (fs::read(&file).unwrap(), [&restore[..], &["--timeline", timeline]].concat());
    for (position, code) in [(0, EXIT_CONFIGURATION), (intact.len() - 1, EXIT_FAILED)] {
        let mut damaged = intact.clone();
        damaged[position] ^= 1;
        fs::write(&file, damaged).unwrap();
        assert_error(&machine.cli(&selected).await, code, &format!("--name {}", kept[0][0]));
    }
    machine.cli(&[&restore[..], &["--name", &kept[0][0]]].concat()).await.assert_success();
}

#[tokio::test]
async fn invalid_or_different_key_deletes_no_backup() {
    let cluster = start_with_one_backup("keep = 1").await;
    let (node, admin) = (cluster.leader().await, cluster.admin().await);
    let (before, key) = (files(&cluster), path(&cluster, KEY));
    let original = path(&cluster, "original.key");
    fs::copy(&key, &original).unwrap();
    assert_error(&generate_key(&cluster, KEY).await, EXIT_CONFIGURATION, KEY);
    assert_eq!(fs::read(&key).unwrap(), fs::read(&original).unwrap());

    cluster.write(KEY, "mistyped-key");
    let failed = node.operator_cli(&CREATE).await;
    assert_error(&failed, EXIT_CONFIGURATION, KEY);
    assert!(!failed.stderr.contains("mistyped-key"));
    wait_for_problems(node, &["backup-failing"]).await;
    assert_eq!(files(&cluster), before);
    admin.set_secret(SECRET, "still served").await;
    assert_eq!(admin.secret(SECRET).await, "still served");

    fs::remove_file(&key).unwrap();
    generate_key(&cluster, KEY).await.assert_success();
    node.operator_cli(&["config", "reload"]).await.assert_success();
    wait_for_problems(node, &["backup-warning"]).await;
    create(node).await;
    wait_for_problems(node, &[]).await;

    let (machine, store) = (Machine::new(LOOPBACK_NAMES), path(&cluster, STORE));
    let restore =
        async |key| machine.cli(&["restore", "--from", &store, "--backup-key-file", key]).await;
    assert_error(&restore(&original).await, EXIT_CONFIGURATION, "key");
    restore(&key).await.assert_success();
    assert!(files(&cluster).is_superset(&before));
}

#[tokio::test]
async fn every_member_reports_a_missing_store_until_the_schedule_recovers() {
    let cluster = DevCluster::builder().followers(2).start().await;
    let (follower, admin) = (cluster.follower(), cluster.admin().await);
    let store = path(&cluster, STORE);
    generate_key(&cluster, KEY).await.assert_success();
    configure(follower, &section(&cluster, "every_minutes = 0.05")).await;

    for node in cluster.nodes() {
        wait_for_problems(node, &["backup-failing", "backup-overdue"]).await;
        wait_for_status_text(node, &store).await;
        node.operator_cli(&["cluster", "status", "--check"]).await.assert_exit_code(EXIT_WARNING);
    }
    wait_for_metric(follower, "conclave_backup_failing 1").await;
    wait_for_metric(follower, "conclave_backup_interval_seconds 3").await;
    assert_error(&follower.operator_cli(&CREATE).await, EXIT_UNAVAILABLE, &store);
    admin.load_policy(&format!("- !variable {SECRET}")).await;
    admin.set_secret(SECRET, "still served").await;
    admin.at(follower).wait_for_secret(SECRET, "still served").await;

    fs::create_dir(&store).unwrap();
    wait_for_backups(follower, 2).await;
    // A busy machine can miss two intervals of three seconds.
    configure(follower, &section(&cluster, "every_minutes = 60")).await;
    for node in cluster.nodes() {
        wait_for_problems(node, &[]).await;
        wait_for_status_text(node, "backup     20").await;
    }
    configure(follower, "").await;
    wait_for_metric(follower, "conclave_backup_age_seconds NaN").await;
    assert_error(&follower.operator_cli(&CREATE).await, EXIT_CONFIGURATION, "backup.to");
}
