//! Tests of clients against a cluster of `conclave dev`: the client commands of this program, and public Conjur
//! clients without changes.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use conclave_toolbox::installed;

use crate::scripts::{python_environment, require, run};

fn conclave() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_conclave"));
    command.stdin(Stdio::null());
    command
}

/// Directory with the scripts of these tests.
fn scripts_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/clients")
}

/// Runs a shell script in a development cluster; `$1` is the path of this program.
fn run_shell_in_dev_cluster(size: &[&str], script: &str) {
    let mut command = conclave();
    command.arg("dev").args(size).args(["--run", "sh", "-eu"]).arg(scripts_dir().join(script));
    run(command.arg(env!("CARGO_BIN_EXE_conclave")), script);
}

/// Runs a Python script in a development cluster of three voters and a follower.
fn run_python_in_dev_cluster(python: &Path, script: &str, args: &[&Path]) {
    let mut command = conclave();
    command.args(["dev", "--run"]).arg(python).arg(scripts_dir().join(script)).args(args);
    run(&mut command, script);
}

#[test]
fn conjur_cli_from_pypi_works() {
    run_python_in_dev_cluster(&python_environment("conjur-cli"), "conjur_cli.py", &[]);
}

#[test]
fn conjur_cli_from_pypi_logs_in_ldap_users() {
    let followers = Path::new(env!("CARGO_MANIFEST_DIR")).join("deploy/haproxy/followers.cfg");
    let mut command = conclave();
    command.args(["dev", "--voters", "1", "--followers", "0", "--run"]);
    command.arg(python_environment("conjur-cli")).arg(scripts_dir().join("cli_by_directory.py"));
    run(command.arg(followers), "cli_by_directory.py");
}

#[test]
fn clients_log_in_with_codes_and_passkeys() {
    let conjur = python_environment("conjur-cli").with_file_name("conjur");
    let programs = [Path::new(env!("CARGO_BIN_EXE_conclave")), &conjur];
    run_python_in_dev_cluster(&python_environment("fido2"), "second_factors.py", &programs);
}

#[test]
fn clients_and_database_users_gain_and_lose_temporary_access() {
    let mut command = conclave();
    command.args(["dev", "--voters", "1", "--followers", "0", "--run"]);
    command.arg(python_environment("delivery")).arg(scripts_dir().join("temporary_access.py"));
    run(
        command.arg(env!("CARGO_BIN_EXE_conclave")).arg(python_environment("conjur-api")),
        "temporary_access.py",
    );
}

#[test]
fn every_method_of_conjur_api_from_pypi_works() {
    let python = python_environment("conjur-api");
    run_python_in_dev_cluster(&python, "conjur_api_methods.py", &[]);
}

#[test]
fn conjur_api_logs_in_by_jwt_ldap_and_client_certificate() {
    let python = python_environment("conjur-api");
    run_python_in_dev_cluster(&python, "logins.py", &[]);
}

#[test]
fn conjur_api_logs_in_aws_azure_and_gcp_machines() {
    let python = python_environment("conjur-api");
    // Nodes need the cloud endpoints at their start, so the script starts the cluster.
    let mut command = Command::new(python);
    command.stdin(Stdio::null());
    command.arg(scripts_dir().join("clouds.py")).arg(env!("CARGO_BIN_EXE_conclave"));
    run(&mut command, "clouds.py");
}

#[test]
fn conjur_api_logs_in_by_oidc_authorization_code() {
    let python = python_environment("conjur-api");
    run_python_in_dev_cluster(
        &python,
        "codes.py",
        &[&installed("npm/oidc-provider/node_modules").unwrap()],
    );
}

#[test]
fn users_and_jobs_log_in_with_keycloak_tokens_and_groups() {
    let python = python_environment("conjur-api");
    require(&["java", "chromium-headless-shell"]);
    let mut command = conclave();
    command.env("CONCLAVE", env!("CARGO_BIN_EXE_conclave"));
    command.env("NODE_PATH", installed("npm/console/node_modules").unwrap());
    command.args(["dev", "--voters", "1", "--followers", "1", "--run"]).arg(python);
    command
        .arg(scripts_dir().join("keycloak.py"))
        .arg(installed("maven/keycloak/keycloak-26.7.3").unwrap());
    run(&mut command, "keycloak.py");
}

#[test]
fn ansible_lookup_plugin_reads_secrets() {
    let collections = installed("python/ansible/collections").unwrap();
    run_python_in_dev_cluster(&python_environment("ansible"), "ansible_lookup.py", &[&collections]);
}

/// Runs a script that starts its own database.
fn run_database_script(voters: &str, script: &str) {
    require(&["python3"]);
    let mut command = conclave();
    command.args(["dev", "--voters", voters, "--followers", "0", "--run", "python3"]);
    command.arg(scripts_dir().join(script)).arg(env!("CARGO_BIN_EXE_conclave"));
    run(&mut command, script);
}

#[test]
fn postgresql_password_is_rotated_across_leader_failure() {
    run_database_script("3", "rotation.py");
}

#[test]
fn password_rotation_through_pgbouncer_never_locks_out_the_application() {
    run_database_script("1", "pooler.py");
}

#[test]
fn password_rotation_accepts_the_tls_settings_that_psql_accepts() {
    run_database_script("1", "as_psql.py");
}

#[test]
fn local_socket_issues_tokens_only_if_configured() {
    require(&["python3"]);
    let mut command = Command::new("python3");
    command.arg(scripts_dir().join("local_socket.py")).arg(env!("CARGO_BIN_EXE_conclave"));
    run(&mut command, "local_socket.py");
}

#[test]
fn client_commands_print_expected_results_and_exit_codes() {
    require(&["curl"]);
    run_shell_in_dev_cluster(&["--voters", "1", "--followers", "0"], "verbs.sh");
}

#[test]
fn files_written_by_windows_and_other_clients_are_read() {
    require(&["curl"]);
    run_shell_in_dev_cluster(&["--voters", "1", "--followers", "0"], "files.sh");
}

#[test]
fn ids_with_commas_and_binary_values_are_read_and_long_lists_are_complete() {
    require(&["curl"]);
    run_shell_in_dev_cluster(&["--voters", "1", "--followers", "0"], "many.sh");
}
