//! Runs the `edge` workload with tiny sizes, because only a run shows that members accept its edges.

use std::process::Command;

use serde_json::Value;

#[test]
fn edge_workload_reports_latency_traffic_reads_and_writes() {
    let arguments = "edge --json --small 5 --large 50 --changes 2 --edges 3 --clients 2 --rounds 1";
    let output = Command::new(env!("CARGO_BIN_EXE_conclave-bench"))
        .args(arguments.split(' '))
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    let figures = report["figures"].as_array().unwrap();
    let judged = figures.iter().filter(|one| one["limit"].is_number() || one["target"].is_number());
    assert_eq!(judged.count(), 5, "{report}");
    assert!(figures.iter().all(|figure| figure["value"].as_f64() > Some(0.0)), "{report}");
}
