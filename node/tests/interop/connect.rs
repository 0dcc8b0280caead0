//! Tests of the service mesh against clusters of `conclave dev`, with public clients of Consul and a real OpenBao.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use conclave_toolbox::{installed, program};

use crate::scripts::{python_environment, run};

fn scripts_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/connect")
}

/// Runs a script in a cluster of this many voters and followers, which serves the mesh of the account `dev`.
fn run_script(voters: u8, followers: u8, script: &str, arguments: &[&Path]) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_conclave"));
    command.stdin(Stdio::null()).env("CONCLAVE_CONNECT_ACCOUNT", "dev");
    command.args(["dev", "--voters", &voters.to_string(), "--followers", &followers.to_string()]);
    command
        .arg("--run")
        .arg(python_environment("mesh"))
        .arg(scripts_dir().join(script))
        .args(arguments);
    run(&mut command, script);
}

#[test]
fn roots_and_configuration_are_those_that_clients_of_consul_expect() {
    run_script(1, 0, "roots_and_configuration.py", &[]);
}

#[test]
fn own_roots_are_checked_and_replaced_without_a_gap() {
    run_script(1, 0, "rotation.py", &[]);
}

#[test]
fn services_get_certificates_by_right_and_new_ones_in_time() {
    run_script(1, 0, "leaves.py", &[]);
}

#[test]
fn openbao_signs_in_place_of_the_cluster() {
    run_script(1, 0, "vault_signs.py", &[&program("bao").unwrap()]);
}

#[test]
fn vault_provider_deletes_only_keys_that_the_cluster_generated() {
    run_script(1, 0, "vault_keeps_keys.py", &[&program("bao").unwrap()]);
}

#[test]
fn commands_have_the_flags_and_the_output_of_consul() {
    run_script(1, 0, "commands.py", &[Path::new(env!("CARGO_BIN_EXE_conclave"))]);
}

#[test]
fn nodes_keep_the_ca_and_its_rotation_while_others_fail() {
    run_script(3, 1, "cluster.py", &[&program("bao").unwrap()]);
}

/// The services that are written with Consul's Go module.
fn go_program() -> PathBuf {
    installed("go-debug/mesh/mesh").unwrap()
}

#[test]
fn calls_of_the_go_module_work() {
    run_script(1, 0, "go_client.py", &[&go_program()]);
}

#[test]
fn services_with_short_certificates_never_hold_an_invalid_one() {
    run_script(1, 0, "short_lives.py", &[&go_program()]);
}

#[test]
fn services_keep_talking_through_ten_rotations_while_leaders_are_killed() {
    let (rotations, kills) = (Path::new("10"), Path::new("3"));
    run_script(3, 0, "mutual_tls.py", &[&go_program(), &program("bao").unwrap(), rotations, kills]);
}

#[test]
fn calls_of_the_rust_crate_work() {
    run_script(1, 0, "rust_client.py", &[&installed("rust/mesh/bin/mesh-client").unwrap()]);
}

#[test]
fn commands_of_the_page_about_certificates_for_services_work() {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/certificates/service-mesh.md");
    run_script(1, 0, "page.py", &[&page, Path::new(env!("CARGO_BIN_EXE_conclave"))]);
}
