//! Tests of the feature level that a cluster begins with, and of how it rises.

use conclave_domain::model::feature_level::{NEWEST, RETENTION_TIME};

use crate::node::{MASTER_KEY_SETTING, SingleNode};

const INIT: [&str; 6] = ["cluster", "init", "--account", "acme", "--output", "json"];

fn limit_level(node: &SingleNode, level: u32) {
    node.configure_with(MASTER_KEY_SETTING, &format!("[cluster]\nfeature_level_max = {level}\n"));
}

fn level(node: &SingleNode) -> serde_json::Value {
    let status = node.run_ok(&["cluster", "status", "--output", "json"]);
    serde_json::from_str::<serde_json::Value>(&status).unwrap()["level"].take()
}

#[test]
fn new_cluster_has_every_feature_before_its_leader_could_raise_the_level() {
    let mut node = SingleNode::new(MASTER_KEY_SETTING);
    let created = node.run_ok(&INIT);
    // From now on nothing can raise it.
    limit_level(&node, 0);
    node.start();
    node.wait_until_healthy();
    node.log_in(&created);
    assert_eq!(level(&node), NEWEST);
    assert_eq!(node.send("policies/acme/policy/root", "- !host web\n").0, "201");
    let (status, body) = node.send("acme/acme/bindings", "host=web");
    assert_eq!(status, "201", "{body}");
}

#[test]
fn new_cluster_stays_at_the_configured_level_and_records_when_it_rises() {
    for first in [0, 3] {
        let mut node = SingleNode::new(MASTER_KEY_SETTING);
        limit_level(&node, first);
        node.run_ok(&INIT);
        node.start();
        node.wait_until_healthy();
        assert_eq!(level(&node), first);

        node.kill();
        node.configure(MASTER_KEY_SETTING);
        node.start();
        node.wait_until_healthy();
        let record = format!("the cluster's feature level was raised from {first} to {NEWEST}");
        let query = ["audit", "query", "--operation", "raise-level", "--output", "json"];
        node.wait_until("the audit record", || node.run_ok(&query).contains(&record));
        assert_eq!(level(&node), NEWEST);
    }
}

#[test]
fn held_level_stays_after_an_upgrade_until_it_is_released() {
    // The second way is that of a node whose release does not know the setting.
    for is_stored in [true, false] {
        let mut node = SingleNode::new(MASTER_KEY_SETTING);
        limit_level(&node, NEWEST - 1);
        node.run_ok(&INIT);
        node.start();
        node.wait_until_healthy();
        if is_stored {
            node.run_ok(&["cluster", "feature-level", "hold"]);
        } else {
            std::fs::write(node.path("data/hold-feature-level"), "").unwrap();
        }
        node.kill();
        node.configure(MASTER_KEY_SETTING);
        node.start();
        node.wait_until_healthy();
        let status = ["cluster", "status", "--output", "json"];
        node.wait_until("the job that raises the level has run", || {
            let status: serde_json::Value = serde_json::from_str(&node.run_ok(&status)).unwrap();
            let mut jobs = status["jobs"].as_array().unwrap().iter();
            status["health"]["advice"].to_string().contains("feature-level-held")
                && jobs.any(|job| job["name"] == "autopilot" && job["last_success_at"].is_string())
        });
        let settings = node.path("settings.toml");
        std::fs::write(&settings, "[backup]\nkeep = 30\n").unwrap();
        node.run_ok(&["config", "apply", settings.to_str().unwrap(), "--prune", "--yes"]);
        assert!(node.run_ok(&status).contains("feature-level-held"));
        assert_eq!(level(&node), NEWEST - 1);

        node.run_ok(&["cluster", "feature-level", "release"]);
        node.wait_until("the level has risen", || level(&node) == NEWEST);
        assert!(!node.path("data/hold-feature-level").exists());
    }
}

#[test]
fn limit_that_keeps_the_level_down_is_reported() {
    let mut node = SingleNode::new(MASTER_KEY_SETTING);
    limit_level(&node, NEWEST - 1);
    node.run_ok(&INIT);
    node.start();
    node.wait_until_healthy();
    let status = ["cluster", "status", "--output", "json"];
    assert!(node.run_ok(&status).contains("feature-level-limited"));
    let released = node.run_ok(&["cluster", "feature-level", "release"]);
    assert!(released.contains("cluster.feature_level_max"), "{released}");

    node.kill();
    node.configure(MASTER_KEY_SETTING);
    node.start();
    node.wait_until_healthy();
    assert!(!node.run_ok(&status).contains("feature-level-limited"));
}

#[test]
fn config_check_lists_only_the_changes_that_the_cluster_has_not_been_through() {
    for (level, lists_old_changes) in [(RETENTION_TIME - 1, true), (NEWEST - 1, false)] {
        let mut node = SingleNode::new(MASTER_KEY_SETTING);
        limit_level(&node, level);
        node.run_ok(&INIT);
        node.start();
        node.wait_until_healthy();
        node.configure(MASTER_KEY_SETTING);
        let mut notes = String::new();
        // The command does not wait for a node that is slow to answer.
        node.wait_until("the notes", || {
            notes = String::from_utf8(node.run(&["config", "check"]).stderr).unwrap();
            notes.contains("cluster.feature_level_max")
        });
        assert_eq!(notes.contains("history.undo_days"), lists_old_changes, "{notes}");
    }
}
