//! Runs the `write-scale` workload with tiny sizes, because only a run shows that both routes accept its writes.

use std::process::Command;

use serde_json::Value;

fn assert_reports_rates(route: &str) {
    let arguments = "write-scale --json --small 5 --large 100 --clients 2 --turn-ms 500 --rounds 1";
    let output = Command::new(env!("CARGO_BIN_EXE_conclave-bench"))
        .args(arguments.split(' '))
        .args(["--route", route])
        .output();
    let Ok(output) = output else { panic!("cannot start the benchmark: {output:?}") };
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let report: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
    assert!(report["figures"][0]["target"].is_number(), "{report}");
    assert!((0..3_usize).all(|at| report["figures"][at]["value"].as_f64() > Some(0.0)), "{report}");
}

#[test]
fn write_scale_workload_reports_both_rates_through_the_conjur_route() {
    assert_reports_rates("conjur");
}

#[test]
fn write_scale_workload_reports_both_rates_through_the_kv_route() {
    assert_reports_rates("kv");
}
