//! Runs the workloads that need other servers, with tiny sizes.

use std::process::Command;

use serde_json::Value;

/// The workload writes commands into the Raft log, and only a run shows that the server still accepts them.
#[test]
fn leases_workload_fails_over_with_its_preloaded_leases() {
    let output = Command::new(env!("CARGO_BIN_EXE_conclave-bench"))
        .args("delivery leases --json --leases 20 --failovers 1".split(' '))
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    let figures = report["figures"].as_array().unwrap();
    let failover = figures.iter().find(|figure| figure["name"] == "failover with leases (ms)");
    assert!(failover.unwrap()["value"].as_f64() > Some(0.0), "{report}");
}
