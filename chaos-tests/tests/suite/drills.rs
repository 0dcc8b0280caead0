//! Runs each drill with few trials through the command line.

use std::process::Command;
use std::sync::{Mutex, PoisonError};

use serde_json::Value;

/// Runs one cluster at a time, because concurrent ones would slow each other down.
static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());

/// Installs the programs for the two checks below from Debian packages, under the lock that all tests use.
const INSTALL_PROGRAMS: &str = "for both in ip:iproute2 iptables:iptables mkfs.ext4:e2fsprogs mount:mount; do \
    command -v ${both%:*} >/dev/null || missing=\"$missing ${both#*:}\"; done; \
    test -z \"$missing\" || flock /tmp/conclave-tests-apt.lock sh -c \"apt-get update -q && \
    DEBIAN_FRONTEND=noninteractive apt-get install -qy --no-install-recommends $missing\"";
/// Checks that network namespaces with iptables can be created.
const NAMESPACE: &str = "ip netns add cctest$$ && ip netns exec cctest$$ iptables -L INPUT; \
    status=$?; ip netns del cctest$$ && exit $status";
/// Checks that a file system on a loop device can be mounted.
const LOOP_DEVICE: &str = "d=$(mktemp -d) && truncate -s 8M $d/i && mkfs.ext4 -q -F $d/i && \
    mkdir $d/m && mount -o loop $d/i $d/m && umount $d/m; status=$?; rm -rf $d; exit $status";

/// Runs a drill and returns its report. The verdict must be valid.
fn drill(name: &str, args: &[&str]) -> Value {
    let _turn = ONE_AT_A_TIME.lock().unwrap_or_else(PoisonError::into_inner);
    let program = env!("CARGO_BIN_EXE_conclave-chaos");
    let output = Command::new(program)
        .args(["drill", name, "--json"])
        .args(args)
        .output()
        .expect("the program starts");
    let text = String::from_utf8_lossy(&output.stdout);
    let stderr = String::from_utf8_lossy(&output.stderr);
    let report: Value =
        serde_json::from_str(&text).unwrap_or_else(|error| panic!("{error}: {text} {stderr}"));
    assert_eq!(report["verdict"], "valid", "{report:#} {stderr}");
    assert_eq!(output.status.code(), Some(0));
    report
}

/// Whether a check succeeds. Namespaces and loop devices need root and kernel support.
fn is_possible(what: &str, try_it: &str) -> bool {
    let tried = Command::new("sh").args(["-c", &format!("{INSTALL_PROGRAMS}; {try_it}")]).output();
    let reason = match tried {
        Ok(tried) if tried.status.success() => return true,
        Ok(tried) => String::from_utf8_lossy(&tried.stderr).trim().to_owned(),
        Err(error) => error.to_string(),
    };
    eprintln!("skipped: {what} is not possible here: {reason}");
    false
}

fn assert_nothing_lost(report: &Value) {
    assert_eq!(report["lost"], 0, "{report:#}");
    assert_eq!(report["nonlinearizable"], 0, "{report:#}");
    assert!(report["acknowledged"].as_u64() > Some(50), "{report:#}");
}

#[test]
fn killing_the_leader_loses_no_write() {
    let report = drill("leader-kill", &["--trials", "2", "--seed", "7"]);
    assert_nothing_lost(&report);
    assert!(report["revocations"].as_u64() > Some(0), "{report:#}");
    assert_eq!(report["follower_read_failures"], 0);
}

#[test]
fn killing_the_leader_under_load_and_with_slow_disks_loses_no_write() {
    let report = drill("leader-kill", &["--trials", "2", "--load", "20", "--disk-delay-ms", "20"]);
    assert_nothing_lost(&report);
    assert!(report["background"]["acknowledged"].as_u64() > Some(0), "{report:#}");
}

#[test]
fn valid_logins_succeed_while_leaders_are_killed() {
    let report = drill("leader-kill", &["--trials", "2", "--seed", "7", "--logins", "mixed"]);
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
fn resumed_leader_serves_no_stale_reads() {
    let report = drill("leader-pause", &["--trials", "1", "--seed", "7"]);
    assert_nothing_lost(&report);
    assert!(report["old_leader_probes"].as_u64() > Some(0));
}

#[test]
fn isolated_leader_serves_no_stale_reads() {
    if is_possible("a network namespace", NAMESPACE) {
        assert_nothing_lost(&drill("leader-isolate", &["--trials", "1", "--seed", "7"]));
    }
}

#[test]
fn killing_all_nodes_loses_no_write() {
    assert_nothing_lost(&drill("restart-all", &["--trials", "1", "--seed", "7"]));
}

#[test]
fn power_cut_loses_no_write() {
    if is_possible("a loop device", LOOP_DEVICE) {
        assert_nothing_lost(&drill("power-cut", &["--trials", "1", "--seed", "7"]));
    }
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

#[test]
fn balancer_clients_survive_leader_faults_and_followers_serve_without_voters() {
    if !is_possible("a network namespace", NAMESPACE) {
        return;
    }
    let report = drill("failover", &["--trials", "2", "--seed", "7", "--rate", "60"]);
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
fn cluster_converges_after_network_faults_and_membership_changes() {
    if is_possible("a network namespace", NAMESPACE) {
        let report = drill("converge", &["--trials", "1", "--seed", "7"]);
        assert_nothing_lost(&report);
        assert!(report["restarts"].as_u64() > Some(0), "{report:#}");
    }
}

#[test]
fn every_answered_request_is_in_the_audit_chain_once() {
    if is_possible("a loop device", LOOP_DEVICE) {
        let report = drill("audit", &["--trials", "2", "--seed", "7"]);
        let found = report["audited"].as_array().expect("a finding for each durability");
        assert_eq!(found.len(), 3);
        assert!(found.iter().all(|found| found["answers"].as_u64() > Some(40)), "{report:#}");
    }
}

#[test]
fn rolling_upgrade_fails_no_request_after_retries() {
    if !is_possible("a network namespace", NAMESPACE) {
        return;
    }
    let report = drill("upgrade", &["--seed", "7", "--rate", "20"]);
    assert_nothing_lost(&report);
    assert_eq!((&report["trials"], &report["upgraded"]["nodes"]), (&4.into(), &4.into()));
    assert_eq!(report["upgraded"]["failed_after_retry"], 0, "{report:#}");
    assert_eq!(report["follower_read_failures"], 0, "{report:#}");
}

#[test]
fn operator_jobs_under_load_fail_no_request_after_retries() {
    let report = drill("jobs", &["--trials", "1", "--seed", "7", "--rate", "20"]);
    assert_nothing_lost(&report);
    let jobs = report["jobs"].as_array().expect("figures of each job");
    assert_eq!(jobs.len(), 19);
    assert!(
        jobs.iter().all(|job| job["times"] == 1 && job["failed_after_retry"] == 0),
        "{jobs:#?}"
    );
}
