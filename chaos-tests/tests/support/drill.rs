//! Runs a drill through the command line and checks its report.

use std::process::Command;
use std::sync::{Mutex, PoisonError};

use serde_json::Value;

/// Runs one cluster at a time, because concurrent ones would slow each other down.
static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());

fn chaos_command() -> Command {
    let program = env!("CARGO_BIN_EXE_conclave-chaos");
    if env!("CARGO_CRATE_NAME") != "system" {
        return Command::new(program);
    }
    // A mount namespace that another test creates would keep a copy of the drill's mounts. A disk whose power
    // was cut could then not be mounted afresh. And a browser in another test would cancel its requests whenever the
    // drill adds or removes a network interface.
    let mut command = Command::new("unshare");
    command.args([
        "--mount",
        "--net",
        "sh",
        "-euc",
        "ip link set lo up; exec \"$@\"",
        "sh",
        program,
    ]);
    command
}

/// Runs a drill and returns its report. The verdict must be valid. Other tests run beside it, so it checks no times.
pub(crate) fn drill(name: &str, args: &[&str]) -> Value {
    let _turn = ONE_AT_A_TIME.lock().unwrap_or_else(PoisonError::into_inner);
    let output = chaos_command()
        .args(["drill", name, "--json", "--shared-machine"])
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

pub(crate) fn assert_nothing_lost(report: &Value) {
    assert_eq!(report["lost"], 0, "{report:#}");
    assert_eq!(report["nonlinearizable"], 0, "{report:#}");
    assert!(report["acknowledged"].as_u64() > Some(50), "{report:#}");
}
