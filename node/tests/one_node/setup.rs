//! Tests of setting up a data directory, and of the advice of `config check`.

use std::fs;

use crate::node::{MASTER_KEY_SETTING, SingleNode};

#[test]
fn setup_accepts_and_keeps_lost_and_found() {
    let node = SingleNode::new("master_key_file = \"missing/master.key\"");
    let recovered = node.write_secret("data/lost+found/1", "");
    node.run_err(&["cluster", "init"], 3);
    assert!(node.path("data/unfinished").exists());
    node.configure(MASTER_KEY_SETTING);
    assert!(node.run_ok(&["cluster", "init"]).contains("Start the node: conclave server"));
    assert!(fs::exists(recovered).unwrap());
}

#[test]
fn start_command_names_the_configuration_file() {
    let printed = SingleNode::new(MASTER_KEY_SETTING).run_ok(&["cluster", "init"]);
    let start = printed.lines().find(|line| line.starts_with("Start the node")).unwrap();
    assert!(start.contains("server --config ") && start.ends_with("conclave.toml"), "{start}");
}

#[test]
fn config_check_warns_about_unlimited_audit_retention() {
    let node = SingleNode::new(MASTER_KEY_SETTING);
    assert!(node.run_err(&["config", "check"], 0).contains("audit.retention_days"));
    node.configure_with(MASTER_KEY_SETTING, "[audit]\nretention_days = 30");
    assert_eq!(node.run_err(&["config", "check"], 0), "");
}
