//! Short runs of the drills that are quick and need neither tools nor root.

use crate::drill::{assert_nothing_lost, drill};

#[test]
fn killing_the_leader_loses_no_write() {
    let report = drill("leader-kill", &["--trials", "2", "--seed", "7"]);
    assert_nothing_lost(&report);
    assert!(report["revocations"].as_u64() > Some(0), "{report:#}");
    assert_eq!(report["follower_read_failures"], 0);
}

#[test]
fn resumed_leader_serves_no_stale_reads() {
    let report = drill("leader-pause", &["--trials", "1", "--seed", "7"]);
    assert_nothing_lost(&report);
    assert!(report["old_leader_probes"].as_u64() > Some(0));
}

#[test]
fn killing_all_nodes_loses_no_write() {
    assert_nothing_lost(&drill("restart-all", &["--trials", "1", "--seed", "7"]));
}

#[test]
fn no_secret_is_stored_in_plain_text() {
    drill("canary", &["--seed", "7", "--slow-elections"]);
}

#[test]
fn malformed_input_is_refused_and_nodes_keep_serving() {
    drill("garbage", &["--trials", "1", "--seed", "7", "--slow-elections"]);
}

#[test]
fn maximal_requests_to_all_routes_stop_no_node_and_no_writer() {
    let report = drill("all-routes", &["--seconds", "8", "--seed", "7"]);
    assert!(report["acknowledged"].as_u64() > Some(0), "{report:#}");
    assert!(report["routes"]["abandoned"].as_u64() > Some(0), "{report:#}");
}
