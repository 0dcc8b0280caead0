//! Tests of the web console in Chromium, each against its own cluster of `conclave dev`.

use std::path::{Path, PathBuf};
use std::process::Command;

use conclave_toolbox::installed;

use crate::scripts::{python_environment, require, run};

fn source(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(path)
}

fn packages() -> PathBuf {
    installed("npm/console/node_modules").unwrap()
}

/// Runs a script in a cluster of this many voters and followers.
fn run_script(voters: u8, followers: u8, interpreter: &Path, script: &str) {
    require(&["chromium-headless-shell"]);
    let mut command = Command::new(env!("CARGO_BIN_EXE_conclave"));
    command.env("CONCLAVE", env!("CARGO_BIN_EXE_conclave"));
    command.env("NODE_PATH", packages()).env("PYTHON", python_environment("shipping"));
    command.args(["dev", "--voters", &voters.to_string(), "--followers", &followers.to_string()]);
    run(command.arg("--run").arg(interpreter).arg(source("tests/console").join(script)), script);
}

#[test]
fn pages_work_full_empty_refused_failing_and_by_keyboard() {
    run_script(1, 0, Path::new("node"), "run.mjs");
}

#[test]
fn people_come_from_a_real_directory_and_a_real_provider() {
    let python = python_environment("issuing");
    run_script(1, 0, &python, "partners.py");
}

#[test]
fn forms_outlive_the_leader_and_a_follower_serves_without_voters() {
    run_script(3, 1, Path::new("node"), "outages.mjs");
}

#[test]
fn budgets_hold_with_100_000_secrets() {
    run_script(1, 0, Path::new("node"), "budgets.mjs");
}

#[test]
fn secrets_are_created_shared_and_restored() {
    run_script(1, 0, Path::new("node"), "tasks/secrets.mjs");
}

#[test]
fn folders_are_imported_shared_compared_and_exported() {
    run_script(1, 0, Path::new("node"), "tasks/folders.mjs");
}

#[test]
fn applications_are_added_and_their_snippets_run() {
    run_script(1, 0, Path::new("node"), "tasks/applications.mjs");
}

#[test]
fn members_and_passwords_are_changed() {
    run_script(1, 0, Path::new("node"), "tasks/identities.mjs");
}

#[test]
fn colleague_is_invited_logs_in_through_the_browser_and_is_offboarded() {
    run_script(1, 0, Path::new("node"), "tasks/people.mjs");
}

#[test]
fn passkeys_and_authenticator_apps_are_enrolled_used_and_reset() {
    run_script(1, 1, &python_environment("issuing"), "tasks/factors.py");
}

#[test]
fn access_is_requested_approved_and_ended() {
    run_script(1, 0, Path::new("node"), "tasks/requests.mjs");
}

#[test]
fn certificates_are_issued_renewed_and_revoked() {
    run_script(1, 0, Path::new("node"), "tasks/certificates.mjs");
}

#[test]
fn readers_are_listed_and_exported() {
    run_script(1, 0, Path::new("node"), "tasks/audit.mjs");
}

#[test]
fn editor_starts_from_a_text_that_is_safe_to_load() {
    run_script(1, 0, Path::new("node"), "tasks/editor.mjs");
}

#[test]
fn all_pages_show_the_same_health() {
    run_script(1, 0, Path::new("node"), "tasks/health.mjs");
}

#[test]
fn changes_are_undone_and_past_access_is_shown() {
    run_script(1, 0, Path::new("node"), "tasks/history.mjs");
}

#[test]
fn wizard_sets_up_openldap_with_a_private_ca() {
    run_script(1, 0, &python_environment("issuing"), "tasks/ldap.py");
}

#[test]
fn leases_are_listed_and_revoked() {
    run_script(1, 0, &python_environment("delivery"), "tasks/leases.py");
}

/// With `BLESS=1` it replaces those in the manual.
#[test]
fn screenshots_show_an_api_platform_after_an_election() {
    run_script(3, 1, Path::new("node"), "screenshots.mjs");
}

#[test]
fn types_are_right_and_the_vendored_file_is_that_of_its_packages() {
    require(&["npm"]);
    let (committed, copy) = (source("../api/console"), tempfile::tempdir().unwrap());
    let script = "cp -r \"$0\"/. . && ln -sfT \"$1\" node_modules && npm run --silent check && npm run --silent vendor";
    let mut command = Command::new("sh");
    command.args(["-c", script]).arg(&committed).arg(packages()).current_dir(&copy);
    run(&mut command, "checking the types and building vendor.js");
    let [made, committed] =
        [copy.path(), &committed].map(|folder| std::fs::read(folder.join("vendor.js")).unwrap());
    assert!(made == committed, "make vendor.js anew, as api/console/vendor.md says");
}
