//! Runs the `folders` workload with tiny sizes, because only a run shows that the server accepts its policies.

use std::process::Command;

use serde_json::Value;

#[test]
fn folders_workload_reports_a_ratio_for_reads_grants_and_revocations() {
    let arguments = "folders --json --variables 200 --in-folder 100 --permits 20 --rounds 2";
    let output = Command::new(env!("CARGO_BIN_EXE_conclave-bench"))
        .args(arguments.split(' '))
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    let figures = report["figures"].as_array().unwrap();
    let ratios: Vec<_> = figures.iter().filter(|figure| figure["limit"].is_number()).collect();
    assert_eq!(ratios.len(), 3, "{report}");
    assert!(ratios.iter().all(|ratio| ratio["value"].as_f64() > Some(0.0)), "{report}");
}
