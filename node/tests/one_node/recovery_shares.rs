//! Tests of recovery shares, for a node and for its backups.

use std::fs;

use conclave_common::exit::Exit;
use conclave_operations::RotateAllKeys;
use conclave_server::admin::client;
use serde_json::Value;

use crate::node::{MASTER_KEY_SETTING, SingleNode, random_hex_key};

const BY_SHARES: &str = "[unseal]\nby = \"shares\"\n";
const REFUSED: i32 = Exit::Refused as i32;
const USAGE: i32 = Exit::Usage as i32;
const KEEP: &str = "--recovery-shares=keep";
const DISCARD: &str = "--recovery-shares=discard";

fn running_node(more: &str) -> SingleNode {
    let mut node = SingleNode::new(MASTER_KEY_SETTING);
    node.configure_with(MASTER_KEY_SETTING, more);
    let founded = node.run_ok(&["cluster", "init", "--account", "acme", "--output", "json"]);
    node.start();
    node.wait_until_healthy();
    node.log_in(&founded);
    node
}

/// Returns the absolute paths of five shares, of which three are required.
fn create_shares(node: &SingleNode) -> Vec<String> {
    let out = node.path("shares");
    let create = ["keys", "recovery", "create", "--output", "json", "--out", out.to_str().unwrap()];
    let created: Value = serde_json::from_str(&node.run_ok(&create)).unwrap();
    assert_eq!(created["uncovered"], serde_json::json!([]));
    serde_json::from_value(created["files"].clone()).unwrap()
}

fn with_shares<'a>(command: &[&'a str], files: &'a [String]) -> Vec<&'a str> {
    command.iter().copied().chain(files.iter().flat_map(|file| ["--share", file])).collect()
}

fn start_sealed(node: &mut SingleNode) {
    node.start();
    node.wait_until("a sealed node", || node.run(&["cluster", "status"]).status.success());
    assert_eq!(node.health().0, "502");
}

fn assert_serves_the_secret(node: &SingleNode) {
    node.wait_until_healthy();
    assert_eq!(node.read_secret(), "a value");
}

#[test]
fn shares_unseal_a_node_that_has_lost_its_key_file() {
    let mut node = running_node("");
    let (replaced, shares) = (create_shares(&node), create_shares(&node));
    let verify = ["keys", "recovery", "verify"];
    node.run_ok(&with_shares(&verify, &shares[..1]));
    node.run_err(&with_shares(&verify, &replaced[..1]), REFUSED);
    node.kill();
    let key = fs::read_to_string(node.path("master.key")).unwrap();
    node.assert_not_in_data_dir(key.trim());
    fs::remove_file(node.path("master.key")).unwrap();

    start_sealed(&mut node);
    node.run_ok(&with_shares(&verify, &shares[4..]));
    node.run_ok(&with_shares(&["unseal"], &shares[..2]));
    let text = fs::read_to_string(&shares[2]).unwrap();
    node.write_secret("mistyped", &text.replace("-3-3-", "-3-4-"));
    for wrong in [shares[0].as_str(), &replaced[2], "mistyped", "conclave.toml"] {
        node.run_err(&["unseal", "--share", wrong], REFUSED);
    }
    assert_eq!(node.health().0, "502");
    node.run_ok(&with_shares(&["unseal"], &shares[4..]));
    assert_serves_the_secret(&node);
    assert!(!node.log().contains(text.split('-').nth(6).unwrap()));

    // The shares also cover the next master key.
    node.configure("master_key_file = \"new.key\"");
    node.run_ok(&["keys", "rewrap"]);
    node.kill();
    fs::remove_file(node.path("new.key")).unwrap();
    start_sealed(&mut node);
    node.run_ok(&with_shares(&["unseal"], &shares[1..4]));
    assert_serves_the_secret(&node);
}

#[test]
fn node_switches_to_shares_alone_only_if_enough_of_them_are_shown() {
    SingleNode::new(BY_SHARES).run_err(&["cluster", "init"], 3);
    let mut node = running_node("");
    let shares = create_shares(&node);
    node.configure(BY_SHARES);
    node.run_err(&with_shares(&["keys", "rewrap"], &shares[..2]), REFUSED);
    node.run_ok(&with_shares(&["keys", "rewrap"], &shares[..3]));
    let next = create_shares(&node);
    node.kill();
    start_sealed(&mut node);
    node.run_err(&with_shares(&["unseal"], &shares), REFUSED);
    node.run_ok(&with_shares(&["unseal"], &next[2..]));
    assert_serves_the_secret(&node);
}

#[test]
fn shares_open_the_backups_that_were_created_while_their_set_was_current() {
    let store = tempfile::tempdir().unwrap();
    let store = store.path().to_str().unwrap();
    let key = SingleNode::new(MASTER_KEY_SETTING);
    let key_file = key.write_secret("backup.key", &random_hex_key());
    let node =
        running_node(&format!("[backup]\nto = '{store}'\nkey_file = '{}'\n", key_file.display()));
    let back_up = |name: &str| {
        node.run_ok(&["backup", "create", "--out", name]);
        node.path(name).to_str().unwrap().to_owned()
    };
    let before = back_up("before.backup");
    let old_shares = create_shares(&node);
    let old = back_up("old.backup");
    let shares = create_shares(&node);
    let new = back_up("new.backup");
    node.run_ok(&["backup", "create", "--store"]);
    fs::remove_file(key_file).unwrap();

    let mut other = SingleNode::new(MASTER_KEY_SETTING);
    other.run_ok(&with_shares(&["backup", "verify", "--deep", &old], &old_shares[..3]));
    other.run_err(&with_shares(&["backup", "verify", &new], &old_shares), REFUSED);
    other.run_err(&with_shares(&["backup", "verify", &before], &shares), REFUSED);
    other.run_err(&with_shares(&["restore", &new], &shares[..2]), REFUSED);
    let mixed = [&shares[..2], &old_shares[..1], &shares[1..3]].concat();
    other.run_ok(&with_shares(&["restore", &new, KEEP], &mixed));
    other.run_ok(&with_shares(&["keys", "recovery", "verify"], &shares[..1]));
    other.start();
    other.share_login_of(&node);
    assert_serves_the_secret(&other);

    node.run_ok(&with_shares(&["backup", "rehearse"], &shares[2..]));
    let mut by_shares = SingleNode::new(BY_SHARES);
    by_shares.run_err(&with_shares(&["restore", "--from", store, DISCARD], &shares[..3]), USAGE);
    by_shares.run_ok(&with_shares(&["restore", "--from", store, KEEP], &shares[..3]));
    start_sealed(&mut by_shares);
    by_shares.run_ok(&with_shares(&["unseal"], &shares[2..]));
    by_shares.share_login_of(&node);
    assert_serves_the_secret(&by_shares);
}

#[test]
fn restore_brings_back_no_replaced_set_unless_it_is_told_to() {
    let node = running_node("");
    let replaced = create_shares(&node);
    node.run_ok(&["backup", "create", "--out", "old.backup"]);
    let old = node.path("old.backup").to_str().unwrap().to_owned();

    let mut other = SingleNode::new(MASTER_KEY_SETTING);
    other.run_err(&with_shares(&["restore", &old], &replaced), USAGE);
    assert!(!other.path("data").exists());
    other.run_ok(&with_shares(&["restore", &old, DISCARD], &replaced));
    other.start();
    other.share_login_of(&node);
    assert_serves_the_secret(&other);
    for event in ["recovery-shares-replaced", "recovery-shares-removed"] {
        assert!(other.run_ok(&["history", "--event", event]).contains(event));
    }
    other.run_ok(&["backup", "create", "--out", "new.backup"]);
    other.run_err(&with_shares(&["backup", "verify", "new.backup"], &replaced), REFUSED);
    other.kill();
    let sealing = fs::read_to_string(other.path("data/unseal.json")).unwrap_or_default();
    assert!(!sealing.contains("recovery"), "{sealing}");
}

#[test]
fn member_is_listed_while_it_has_a_master_key_that_a_replaced_set_knew() {
    let mut node = running_node("");
    let wait_for_exposed = |node: &SingleNode, count: usize| {
        node.wait_until("the number of exposed members", || {
            let status = node.run_ok(&["keys", "status", "--output", "json"]);
            let shares = &serde_json::from_str::<Value>(&status).unwrap()["recovery_shares"];
            let length = |list: &str| shares[list].as_array().unwrap().len();
            (length("uncovered"), length("exposed")) == (0, count)
        });
    };
    create_shares(&node);
    wait_for_exposed(&node, 0);
    node.run_ok(&["backup", "create", "--out", "old.backup"]);
    create_shares(&node);
    wait_for_exposed(&node, 1);
    node.kill();
    node.start();
    node.wait_until_healthy();
    wait_for_exposed(&node, 1);
    for (setting, count) in [("master_key_file = \"new.key\"", 0), (MASTER_KEY_SETTING, 1)] {
        node.configure(setting);
        node.run_ok(&["keys", "rewrap"]);
        wait_for_exposed(&node, count);
    }

    node.kill();
    fs::remove_dir_all(node.path("data")).unwrap();
    node.run_ok(&["restore", "old.backup", DISCARD]);
    node.start();
    node.wait_until_healthy();
    create_shares(&node);
    wait_for_exposed(&node, 1);
}

#[test]
fn rewrap_repairs_a_damaged_file_and_keeps_the_node_covered() {
    let mut node = running_node("");
    let shares = create_shares(&node);
    fs::write(node.path("data/unseal.json"), "damaged").unwrap();
    node.configure("master_key_file = \"new.key\"");
    node.run_ok(&["keys", "rewrap"]);
    node.kill();
    node.configure(BY_SHARES);
    start_sealed(&mut node);
    node.run_ok(&with_shares(&["unseal"], &shares[..3]));
    assert_serves_the_secret(&node);
}

#[test]
fn keys_are_not_rotated_if_the_shares_were_replaced_after_their_approval() {
    let node = running_node("");
    create_shares(&node);
    let request = RotateAllKeys { members: vec![1], recovery_set: Some("0".repeat(16)) };
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let refused = runtime.block_on(client::send(&node.path("data"), &request));
    assert_eq!(refused.unwrap_err().exit, Exit::Refused);
    node.run_ok(&["keys", "rotate-all", "--yes", "--no-wait"]);
}

#[test]
fn golden_files_still_open() {
    let golden =
        |name: &str| format!("{}/tests/one_node/recovery/{name}", env!("CARGO_MANIFEST_DIR"));
    let node = SingleNode::new(MASTER_KEY_SETTING);
    node.run_ok(&[
        "backup",
        "verify",
        "--deep",
        &golden("v2.backup"),
        "--share",
        &golden("shares.txt"),
    ]);

    // The golden file encrypts this master key to the same shares.
    let mut node = SingleNode::new(MASTER_KEY_SETTING);
    node.write_secret("master.key", &"07".repeat(32));
    node.run_ok(&["cluster", "init"]);
    fs::copy(golden("unseal.json"), node.path("data/unseal.json")).unwrap();
    node.configure(BY_SHARES);
    start_sealed(&mut node);
    node.run_ok(&["unseal", "--share", &golden("shares.txt")]);
    node.wait_until_healthy();
}
