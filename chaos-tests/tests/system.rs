//! Short runs of the drills that need root, for network namespaces, loop devices or the memory of a server.

#![expect(clippy::expect_used, reason = "a test that cannot go on has failed")]

#[path = "support/drill.rs"]
mod drill;
#[path = "support/turns.rs"]
mod turns;

use drill::{assert_nothing_lost, drill};
use serde_json::Value;

fn require_root() {
    assert!(
        rustix::process::geteuid().is_root(),
        "the system tier needs root: run this test as root"
    );
}

#[test]
fn isolated_leader_serves_no_stale_reads() {
    require_root();
    assert_nothing_lost(&drill("leader-isolate", &["--trials", "1", "--seed", "7"]));
}

#[test]
fn status_names_the_cause_of_each_fault() {
    require_root();
    let report = drill("diagnosis", &[]);
    assert_eq!(report["diagnoses"].as_array().map(Vec::len), Some(25), "{report:#}");
}

#[test]
fn power_cut_loses_no_write() {
    require_root();
    assert_nothing_lost(&drill("power-cut", &["--trials", "1", "--seed", "7"]));
}

#[test]
fn balancer_clients_survive_leader_faults_and_followers_serve_without_voters() {
    require_root();
    let report =
        drill("failover", &["--trials", "2", "--seed", "7", "--rate", "60", "--slow-elections"]);
    assert_nothing_lost(&report);
    let found = report["failovers"].as_array().expect("figures of each fault");
    let faults: Vec<&str> = found.iter().filter_map(|found| found["fault"].as_str()).collect();
    assert_eq!(faults, ["kill", "pause", "isolate", "hand-over"]);
    assert!(found.iter().all(|found| found["failed_after_retry"] == 0), "{report:#}");
    assert_eq!(found[3]["failed_without_retry"], 0, "{report:#}");
    assert_eq!(report["follower_read_failures"], 0);
    assert_eq!(report["all_voters_down"]["failed"], 0);
}

#[test]
fn killed_leader_is_noticed_between_hosts_although_the_load_uses_up_the_icmp_messages() {
    require_root();
    let report = drill("failover", &["--faults", "kill", "--trials", "4", "--rate", "200"]);
    assert_nothing_lost(&report);
    // On a busy machine, an election timeout can come first.
    assert!(report["failovers"][0]["early_elections"].as_u64() >= Some(3), "{report:#}");
}

#[test]
fn cluster_converges_after_network_faults_and_membership_changes() {
    require_root();
    let report = drill("converge", &["--trials", "1", "--seed", "7"]);
    assert_nothing_lost(&report);
    assert!(report["restarts"].as_u64() > Some(0), "{report:#}");
}

#[test]
fn mixed_faults_lose_nothing_while_all_workloads_run() {
    require_root();
    let report = drill("mixed", &["--seconds", "10", "--seed", "7", "--slow-elections"]);
    assert_nothing_lost(&report);
    assert!(report["work"]["large changes"].as_u64() > Some(0), "{report:#}");
}

#[test]
fn every_answered_request_is_in_the_audit_chain_once() {
    require_root();
    let report = drill("audit", &["--trials", "2", "--seed", "7"]);
    let found = report["audited"].as_array().expect("a finding for each durability");
    assert_eq!(found.len(), 3);
    assert!(found.iter().all(|found| found["answers"].as_u64() > Some(40)), "{report:#}");
}

#[test]
fn edge_serves_through_faults_and_holds_nothing_outside_its_part() {
    require_root();
    let report = drill("edge", &["--trials", "1", "--seed", "7", "--slow-elections"]);
    for work in ["Conjur reads", "KV reads", "conclave run", "KiB searched"] {
        assert!(report["work"][work].as_u64() > Some(0), "{work}: {report:#}");
    }
    assert!(report["audited"][0]["answers"].as_u64() > Some(20), "{report:#}");
}

#[test]
fn upgrade_from_the_previous_release_and_its_rollback_keep_all_data_and_fail_no_request() {
    require_root();
    let previous = conclave_toolbox::installed("release/previous/conclave").unwrap();
    let previous = previous.to_str().unwrap();
    let report = drill(
        "upgrade",
        &["--seed", "7", "--rate", "10", "--slow-elections", "--old-binary", previous],
    );
    assert_nothing_lost(&report);
    assert_eq!((&report["trials"], &report["upgraded"]["nodes"]), (&12.into(), &4.into()));
    assert_eq!(report["upgraded"]["failed_after_retry"], 0, "{report:#}");
    assert_eq!(report["follower_read_failures"], 0, "{report:#}");
    let upgraded = &report["upgraded"];
    let versions = [&upgraded["version_before"], &upgraded["version_after"]];
    assert_ne!(versions[0], versions[1], "the previous release must have another version");
    assert_eq!(versions[1], env!("CARGO_PKG_VERSION"));
    assert_eq!(upgraded["versions_after_rollback"], Value::from(vec![versions[0].clone(); 4]));
    let rounds = upgraded["mixed_rounds"].as_array().unwrap();
    for version in versions {
        let took_over = |round: &Value| round["leader"] == *version && round["elections"] == 1;
        assert!(rounds.iter().any(took_over), "{upgraded:#}");
        let wrote = |round: &Value| round["written_through"].as_array().unwrap().contains(version);
        assert!(rounds.iter().all(wrote), "{upgraded:#}");
    }
}

#[test]
fn promotion_accounts_for_every_write_and_the_old_site_can_take_over_again() {
    require_root();
    let report = drill(
        "sites",
        &["--trials", "1", "--seed", "7", "--scenarios", "partition", "--slow-elections"],
    );
    assert_nothing_lost(&report);
    let counts = &report["sites"]["counts"];
    assert!(
        counts["partition: acknowledged writes lost and listed"].as_u64() > Some(0),
        "{report:#}"
    );
}
