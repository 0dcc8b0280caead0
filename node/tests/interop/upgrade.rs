//! Tests that this version takes over the data of earlier releases. The checks are in `backup/`.

use std::ffi::OsStr;
use std::process::Command;

use conclave_toolbox::installed;

use crate::scripts::{python_environment, require, run, test_file};

fn run_script(python: impl AsRef<OsStr>, script: &str, release: &str) {
    require(&["python3", "curl"]);
    let scratch = tempfile::tempdir().unwrap();
    let mut python = Command::new(python);
    python.arg(test_file("backup").join(script)).arg(env!("CARGO_BIN_EXE_conclave"));
    python.arg(scratch.path()).arg(installed(&format!("release/{release}/conclave")).unwrap());
    run(&mut python, script);
}

#[test]
fn data_directory_backup_seed_and_audit_export_of_the_previous_release_stay_usable() {
    run_script("python3", "earlier_release.py", "previous");
}

#[test]
fn data_directory_backup_seed_and_audit_export_of_the_first_release_stay_usable() {
    run_script("python3", "earlier_release.py", "0.1.0");
}

#[test]
fn audit_trail_of_the_previous_release_moves_into_files_and_stays_complete() {
    run_script("python3", "audit_segments.py", "previous");
}

#[test]
fn directory_users_of_the_previous_release_keep_their_access_and_gain_none() {
    run_script("python3", "earlier_directory.py", "previous");
}

#[test]
fn removed_site_of_the_first_release_is_reported_and_fenced_once_it_is_upgraded() {
    run_script("python3", "earlier_site.py", "0.1.0");
}

#[test]
fn leases_and_rotations_that_the_first_release_started_are_finished() {
    run_script(python_environment("delivery"), "earlier_databases.py", "0.1.0");
}
