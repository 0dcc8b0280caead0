//! Short runs of the drills that need tools (strace, OpenLDAP, OpenSSL and HAProxy), or are too slow for the default
//! tier.

#![expect(clippy::expect_used, reason = "a test that cannot go on has failed")]

#[path = "support/drill.rs"]
mod drill;

use drill::{assert_nothing_lost, drill};

#[test]
fn killing_the_leader_under_load_and_with_slow_disks_loses_no_write() {
    let report = drill("leader-kill", &["--trials", "2", "--load", "20", "--disk-delay-ms", "20"]);
    assert_nothing_lost(&report);
    assert!(report["background"]["acknowledged"].as_u64() > Some(0), "{report:#}");
}

#[test]
fn valid_logins_succeed_while_leaders_are_killed() {
    let report = drill(
        "leader-kill",
        &["--trials", "2", "--seed", "7", "--slow-elections", "--logins", "mixed"],
    );
    assert_nothing_lost(&report);
    assert_eq!(report["follower_read_failures"], 0);
    let counts = report["logins"].as_array().expect("counts of each way");
    let ways: Vec<&str> = counts.iter().filter_map(|count| count["way"].as_str()).collect();
    assert_eq!(ways, ["key", "jwt", "ldap", "cert"]);
    assert!(counts.iter().all(|count| count["let_in"].as_u64() > Some(0)), "{report:#}");
    let again = report["replay"].as_str().expect("the command");
    assert!(again.ends_with("--logins mixed"), "{again}");
}

#[test]
fn operator_jobs_under_load_fail_no_request_after_retries() {
    let report =
        drill("jobs", &["--trials", "1", "--seed", "7", "--rate", "20", "--slow-elections"]);
    assert_nothing_lost(&report);
    let jobs = report["jobs"].as_array().expect("figures of each job");
    assert_eq!(jobs.len(), 19);
    assert!(
        jobs.iter().all(|job| job["times"] == 1 && job["failed_after_retry"] == 0),
        "{jobs:#?}"
    );
}

#[test]
fn no_election_happens_without_a_fault_or_a_stall() {
    let report = drill("calm", &["--seconds", "10"]);
    let after_stalls = report["elections_after_stalls"].as_u64().unwrap_or(0);
    assert_eq!(report["elections"], after_stalls, "{report:#}");
}

#[test]
fn nodes_refuse_damaged_and_outdated_disks() {
    drill("disk-faults", &["--trials", "8", "--seed", "7"]);
}

#[test]
fn damaged_members_repair_themselves_under_load() {
    assert_nothing_lost(&drill("damage", &["--trials", "8", "--seed", "7"]));
}

#[test]
fn certificate_rotation_survives_a_leader_kill_and_refuses_no_client() {
    let report = drill("certificates", &["--trials", "3", "--seed", "7"]);
    assert!(report["connections"].as_u64() > Some(50), "{report:#}");
    assert!(report["connections_refused"].is_null(), "{report:#}");
}

#[test]
fn copy_of_a_follower_is_useless_after_all_keys_are_rotated() {
    let report = drill("theft", &["--seed", "7", "--slow-elections"]);
    assert_nothing_lost(&report);
    let refused = &report["refused_after_theft"];
    for what in ["token", "cookie", "certificate at the peer port", "keyring", "root key"] {
        assert_eq!(refused[what], 4, "{report:#}");
    }
    assert!(refused["value"].as_u64() > report["acknowledged"].as_u64(), "{report:#}");
}

#[test]
fn database_users_match_leases_after_kills_and_a_database_switchover() {
    let report = drill("leases", &["--trials", "3", "--seed", "7"]);
    for count in [
        "both killed",
        "database switched over",
        "logins",
        "renewed",
        "revoked",
        "users that match the remaining leases",
    ] {
        assert!(report["leases"][count].as_u64() > Some(0), "{count}: {report:#}");
    }
}

#[test]
fn distant_follower_keeps_up_with_reads_and_large_values() {
    let report = drill("distance", &["--seconds", "10", "--slow-elections"]);
    assert_eq!(report["distance"].as_array().map(Vec::len), Some(8), "{report:#}");
}

#[test]
fn no_team_of_a_company_fails_because_of_another_or_a_failover() {
    let report = drill(
        "company",
        &["--secrets", "2000", "--seconds", "8", "--faults", "kill", "--slow-elections"],
    );
    assert!(report["acknowledged"].as_u64() > report["unknown"].as_u64(), "{report:#}");
    let results = report["company"].as_array().expect("the results of each kind of work");
    for work in [
        "policy load",
        "enrollment",
        "KV write",
        "LDAP Sync",
        "revocation holds on n4",
        "revocation holds on branch",
        "read at the edge",
        "load of 1000 users",
    ] {
        assert!(
            results.iter().any(|one| one["work"] == work && one["failures"] == 0),
            "{work}: {report:#}"
        );
    }
}

#[test]
fn growth_is_measured_for_every_route() {
    let report = drill("growth", &["--secrets", "1000", "--trials", "1"]);
    let results = report["growth"].as_array().expect("the results of each route");
    for route in ["secrets.get", "policies.update", "host_factories.enrol", "undo.list"] {
        assert!(
            results.iter().any(|one| one["name"] == route && one["status"].as_u64() < Some(300)),
            "{route}: {report:#}"
        );
    }
}
