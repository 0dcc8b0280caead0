//! Tests of key-value paths, dynamic secrets and `conclave run`, with real clients and databases.

use std::process::Command;

use conclave_toolbox::installed;

use crate::scripts::{python_environment, run, test_file};

const CONCLAVE: &str = env!("CARGO_BIN_EXE_conclave");

/// Keeps clients from contacting anything but the servers of the test.
const OFFLINE: [(&str, &str); 2] =
    [("AWS_EC2_METADATA_DISABLED", "true"), ("CHECKPOINT_DISABLE", "1")];

fn run_with(python: &mut Command, script: &str) {
    python.arg(test_file("delivery").join(script));
    run(python.env("CONCLAVE", CONCLAVE).envs(OFFLINE), script);
}

/// Runs a script that starts its own cluster.
fn run_script(script: &str) {
    run_with(&mut Command::new(python_environment("delivery")), script);
}

/// Runs a script in a development cluster. The script and the nodes get these environment variables.
fn run_in_cluster(voters: u8, followers: u8, script: &str, settings: &[(&str, &str)]) {
    let mut command = Command::new(CONCLAVE);
    command.envs(settings.iter().copied());
    command.args(["dev", "--voters", &voters.to_string(), "--followers", &followers.to_string()]);
    run_with(command.arg("--run").arg(python_environment("delivery")), script);
}

#[test]
fn vault_clients_read_and_write_with_the_documented_configurations() {
    let consul_template = installed("go-debug/certificates/consul-template").unwrap();
    let settings = [("CONSUL_TEMPLATE", consul_template.to_str().unwrap())];
    run_in_cluster(3, 1, "vault_clients.py", &settings);
}

#[test]
fn run_delivers_secrets_as_summon_does_and_keeps_nginx_and_psql_working() {
    run_in_cluster(3, 0, "run_command.py", &[]);
}

#[test]
fn run_on_a_terminal_delivers_each_signal_once() {
    run_in_cluster(1, 0, "run_terminal.py", &[]);
}

#[test]
fn application_moves_from_openbao_with_the_migration_page() {
    run_in_cluster(1, 0, "migration_page.py", &[]);
}

#[test]
fn spring_vault_agent_and_the_replayed_operator_keep_working_credentials() {
    run_in_cluster(1, 0, "vault_token_extension.py", &[]);
}

/// Runs a script that starts and stops nodes through `lease_cluster.py`.
fn run_with_machines(script: &str) {
    let directory = tempfile::tempdir().unwrap();
    let mut python = Command::new(python_environment("delivery"));
    run(python.arg(test_file("delivery").join(script)).arg(CONCLAVE).arg(directory.path()), script);
}

#[test]
fn postgresql_users_match_their_leases_after_failovers_outages_and_restores() {
    run_with_machines("lease_job.py");
}

#[test]
fn mysql_users_are_leased_and_rotation_alternates_between_two_users() {
    run_with_machines("mysql_and_rotation.py");
}

#[test]
fn rehearsals_leave_the_database_the_store_and_the_live_cluster_unchanged() {
    run_with_machines("rehearsal.py");
}

#[test]
fn aws_credentials_come_from_sts_with_valid_signatures() {
    run_script("aws.py");
}

#[test]
fn clients_take_renew_and_revoke_leases_as_the_manual_describes() {
    run_with_machines("lease_clients.py");
}
