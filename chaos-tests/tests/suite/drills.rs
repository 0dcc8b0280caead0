//! Short runs of the drills that need neither tools nor root.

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
fn no_election_happens_without_a_fault() {
    let report = drill("calm", &["--seconds", "10"]);
    assert_eq!(report["elections"], 0);
}

#[test]
fn no_secret_is_stored_in_plain_text() {
    drill("canary", &["--seed", "7"]);
}

#[test]
fn nodes_refuse_damaged_and_outdated_disks() {
    drill("disk-faults", &["--trials", "8", "--seed", "7"]);
}

#[test]
fn malformed_input_is_refused_and_nodes_keep_serving() {
    drill("garbage", &["--trials", "1", "--seed", "7"]);
}

#[test]
fn certificate_rotation_survives_a_leader_kill_and_refuses_no_client() {
    let report = drill("certificates", &["--trials", "3", "--seed", "7"]);
    assert!(report["connections"].as_u64() > Some(50), "{report:#}");
    assert!(report["connections_refused"].is_null(), "{report:#}");
}
