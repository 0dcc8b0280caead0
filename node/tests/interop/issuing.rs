//! Tests of certificates that hosts ask for and policies declare, against clusters of `conclave dev`, with the public
//! clients that people have.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use conclave::dev::reserve_port;
use conclave_toolbox::installed;

use crate::scripts::{python_environment, require, run};

fn scripts_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/certificates")
}

fn conclave() -> &'static Path {
    Path::new(env!("CARGO_BIN_EXE_conclave"))
}

/// Runs a script in a cluster of this many voters and followers. A script that proves names starts its own DNS server,
/// at an address that the cluster knows.
fn run_script(voters: u8, followers: u8, script: &str, arguments: &[&Path]) {
    let dns_server = format!("127.0.0.1:{}", reserve_port(Ipv4Addr::LOCALHOST.into()).unwrap());
    let mut command = Command::new(conclave());
    command.stdin(Stdio::null()).env("CONCLAVE_ACME_DNS_SERVER", dns_server);
    command.args(["dev", "--voters", &voters.to_string(), "--followers", &followers.to_string()]);
    command
        .arg("--run")
        .arg(python_environment("issuing"))
        .arg(scripts_dir().join(script))
        .args(arguments);
    run(&mut command, script);
}

#[test]
fn conjur_hosts_get_certificates_by_their_id() {
    run_script(1, 0, "conjur_sign.py", &[]);
}

#[test]
fn python_client_of_vault_gets_certificates_and_clear_refusals() {
    run_script(1, 0, "vault_api.py", &[]);
}

#[test]
fn certbot_and_acme_accounts_get_what_policy_grants() {
    run_script(1, 0, "acme_api.py", &[]);
}

#[test]
fn certificates_of_an_api_platform_are_issued_renewed_and_followed() {
    let table = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/examples/api-platform.yml");
    run_script(1, 1, "declared.py", &[&table, conclave()]);
}

#[test]
fn certificates_are_issued_and_checked_while_nodes_fail() {
    run_script(3, 1, "cluster.py", &[]);
}

#[test]
fn commands_of_the_pages_about_issuing_work() {
    require(&["curl"]);
    let pages = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs");
    run_script(1, 0, "pages.py", &[&pages, conclave()]);
}

#[test]
fn company_signs_a_ca_and_names_limit_another() {
    run_script(1, 0, "signed_outside.py", &[conclave()]);
}

#[test]
fn nginx_reloads_new_certificates_without_a_failed_request() {
    require(&["nginx"]);
    run_script(1, 0, "nginx.py", &[conclave()]);
}

#[test]
fn java_nginx_curl_and_openssl_check_revocation_across_key_rotations() {
    require(&["curl", "javac", "nginx"]);
    let pages = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs");
    run_script(1, 1, "revocation.py", &[&pages]);
}

#[test]
fn restored_backup_repeats_no_serial_number_and_no_list() {
    let scratch = tempfile::tempdir().unwrap();
    let mut script = Command::new(python_environment("issuing"));
    script.arg(scripts_dir().join("restored.py")).args([conclave(), scratch.path()]);
    run(&mut script, "restored.py");
}

#[test]
fn spiffe_tokens_and_bundles_are_valid_for_the_python_client() {
    run_script(1, 0, "spiffe_api.py", &[]);
}

#[test]
fn strict_checkers_find_nothing_in_any_profile_or_kind_of_key() {
    run_script(1, 0, "strict_checks.py", &[]);
}

#[test]
fn dehydrated_and_the_javascript_client_prove_names() {
    require(&["curl", "node", "dehydrated", "dnsmasq"]);
    run_script(1, 0, "acme_clients.py", &[&installed("npm/acme-client/node_modules").unwrap()]);
}

#[test]
fn certbot_asks_three_voters_in_turn_and_sees_no_bad_nonce() {
    require(&["haproxy"]);
    run_script(3, 0, "acme_by_turns.py", &[]);
}

fn run_go_clients(voters: u8, module: &str, script: &str) {
    run_script(voters, 0, script, &[&installed(&format!("go-debug/{module}")).unwrap()]);
}

#[test]
fn lego_proves_names_in_three_ways_and_renews() {
    run_go_clients(1, "certificates", "lego.py");
}

#[test]
fn workloads_with_go_trust_each_other_and_no_other_domain() {
    run_go_clients(1, "certificates", "go_spiffe.py");
}

#[test]
fn zlint_finds_nothing_in_any_profile_or_kind_of_key() {
    run_go_clients(1, "certificates", "zlint.py");
}

#[test]
fn consul_template_renews_files() {
    run_go_clients(1, "certificates", "consul_template.py");
}

#[test]
fn caddy_serves_and_renews_a_certificate() {
    run_go_clients(1, "caddy", "caddy.py");
}

#[test]
fn controllers_of_cert_manager_get_certificates_while_a_leader_is_killed() {
    run_go_clients(3, "cert-manager", "cert_manager.py");
}

#[test]
fn rust_clients_of_vault_and_acme_get_certificates() {
    let programs = installed("rust/certificates/bin").unwrap();
    let clients = [&programs, Path::new("vault"), Path::new("acme")];
    run_script(1, 0, "rust_clients.py", &clients);
}

#[test]
fn java_client_changes_its_account_key() {
    require(&["javac"]);
    run_script(1, 0, "java_client.py", &[&installed("maven/acme4j").unwrap()]);
}

#[test]
fn curl_java_go_and_chromium_connect_to_servers_with_each_kind_of_key() {
    require(&["curl", "javac", "chromium", "certutil"]);
    run_go_clients(1, "certificates", "tls_servers.py");
}
