//! Tests of archiving expired audit records to the backup store.

use std::fs;
use std::process::Command;

use serde_json::Value;

use crate::node::{MASTER_KEY_SETTING, SingleNode, get, random_hex_key};

const ARCHIVE: &str = "[audit]\nretention_days = 1\narchive = true\n\
                       [backup]\nto = 'store'\nkey_file = 'backup.key'";

/// From the next level on, a record's age would count from its arrival in the chain.
const DATED_BY_TIMESTAMPS: &str = "[cluster]\nfeature_level_max = 14\n";

/// A stopped node whose first ten records have expired.
fn node_with_expired_records() -> SingleNode {
    let node = SingleNode::new(MASTER_KEY_SETTING);
    configure(&node, "");
    node.run_ok(&["cluster", "init"]);
    node.write_secret("backup.key", &random_hex_key());
    let line = |seq, year| format!("{{\"seq\":{seq},\"at\":\"{year}-01-01T00:00:00.000Z\"}}\n");
    let spool: Vec<_> = (1..=10).map(|seq| line(seq, 2001)).chain([line(11, 2201)]).collect();
    node.write_secret("data/audit/spool-000000000000001-000000000001.jsonl", &spool.concat());
    node
}

fn configure(node: &SingleNode, sections: &str) {
    node.configure_with(MASTER_KEY_SETTING, &[DATED_BY_TIMESTAMPS, sections].concat());
}

fn start(node: &mut SingleNode, sections: &str) {
    configure(node, sections);
    node.start();
    node.wait_until_healthy();
}

/// The verified chain, or null.
fn verify(node: &SingleNode, args: &[&str]) -> Value {
    let output = node.run(&[&["audit", "verify", "--output", "json"], args].concat());
    serde_json::from_slice::<Value>(&output.stdout).unwrap_or_default()["chain"].clone()
}

fn wait_for_deletion(node: &SingleNode) {
    node.wait_until("deletion", || verify(node, &[])["first"] == 11);
}

fn archives(node: &SingleNode) -> Vec<String> {
    let entries = fs::read_dir(node.path("store/audit")).unwrap();
    entries.map(|entry| entry.unwrap().path().display().to_string()).collect()
}

#[test]
fn archiving_requires_retention_and_a_store() {
    let node = SingleNode::new(MASTER_KEY_SETTING);
    node.configure_with(MASTER_KEY_SETTING, "[audit]\narchive = true");
    let error = node.run_err(&["config", "check"], 3);
    assert!(
        error.contains("set audit.retention_days") && error.contains("set backup.to"),
        "{error}"
    );
}

#[test]
fn records_are_deleted_only_after_the_store_has_them() {
    let mut node = node_with_expired_records();
    start(&mut node, ARCHIVE);
    let metrics = || get(&format!("https://127.0.0.1:{}/metrics", node.api)).1;
    let is_failing = || metrics().contains("\nconclave_audit_retention_failing 1");
    node.wait_until("the metric", is_failing);
    node.wait_until("the warning", || node.log().contains("cannot write an audit archive"));
    assert_eq!(verify(&node, &[])["first"], 1);

    fs::create_dir(node.path("store")).unwrap();
    node.run_ok(&["config", "reload"]);
    wait_for_deletion(&node);
    assert!(!is_failing());
    let trail = || node.run_ok(&["audit", "query", "--operation", "archive-audit"]);
    node.wait_until("the audit record", || trail().contains("archived audit records 1 to 10"));

    // Each backup prunes the store.
    node.run_ok(&["backup", "create", "--store"]);
    assert!(!node.run_ok(&["backup", "list"]).contains(".zst"));
    let [archive] = archives(&node).try_into().unwrap();
    assert!(archive.contains("-000000000000001-000000000000010-"), "{archive}");
    assert_eq!(verify(&node, &["--file", &archive])["last"], 10);
}

#[test]
fn archiving_that_is_repeated_with_another_key_replaces_nothing_and_links_to_the_chain() {
    let mut node = node_with_expired_records();
    fs::create_dir(node.path("store")).unwrap();
    let [data, copy] = ["data", "copy"].map(|name| node.path(name));
    assert!(Command::new("cp").arg("-a").args([&data, &copy]).status().unwrap().success());
    start(&mut node, ARCHIVE);
    wait_for_deletion(&node);
    node.kill();

    // As after a crash that follows the upload, both the store and the node have the records.
    fs::remove_dir_all(&data).unwrap();
    fs::rename(copy, data).unwrap();
    start(&mut node, "");
    node.wait_until("a checkpoint", || verify(&node, &[])["vouched"].as_u64() > Some(10));
    node.wait_until("rotation", || node.run(&["keys", "rotate-root"]).status.success());
    configure(&node, ARCHIVE);
    node.run_ok(&["config", "reload"]);
    wait_for_deletion(&node);

    node.run_ok(&["audit", "export", "--out", "rest.jsonl"]);
    let [one, other] = archives(&node).try_into().unwrap();
    let chain = verify(&node, &[]);
    let key = chain["key"].as_str().unwrap();
    assert_eq!(verify(&node, &["--key", key, "--file", &one, "rest.jsonl", &other])["first"], 1);
}
