//! Tests of public Conjur clients that must run in namespaces of their own.

use std::process::Command;

use conclave_toolbox::installed;

use crate::scripts::{python_environment, require, run, test_file};

/// Runs the tests of a version of conjur-api-go against a cluster. Some of them use external host names, so they run
/// in a network namespace that has only loopback.
fn run_conjur_api_go_tests(minor_version: u8) {
    let tests = installed(&format!("go-tests/conjur-api-go-{minor_version}")).unwrap();
    require(&["python3", "ip", "openssl"]);
    let alone = "ip link set lo up; exec \"$@\"";
    let mut command = Command::new("unshare");
    command.args(["--map-root-user", "--net", "sh", "-euc", alone, "sh"]);
    command.arg(env!("CARGO_BIN_EXE_conclave"));
    command.args(["dev", "--voters", "1", "--followers", "0", "--run", "python3"]);
    command
        .arg(test_file("clients/conjur_api_go.py"))
        .arg(env!("CARGO_BIN_EXE_conclave"))
        .arg(tests);
    command.env("CONJUR_FEATURE_DYNAMIC_SECRETS_ENABLED", "true");
    run(&mut command, "conjur_api_go.py");
}

#[test]
fn conjur_api_go_0_15_tests_pass() {
    run_conjur_api_go_tests(15);
}

#[test]
fn conjur_api_go_0_13_tests_pass() {
    run_conjur_api_go_tests(13);
}

#[test]
fn ansible_role_enrols_a_host() {
    let mut command = Command::new(env!("CARGO_BIN_EXE_conclave"));
    command.args(["dev", "--run"]).arg(python_environment("ansible"));
    command.arg(test_file("clients/ansible_role.py"));
    run(command.arg(installed("python/ansible/collections").unwrap()), "ansible_role.py");
}
