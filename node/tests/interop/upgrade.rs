//! Tests that this version takes over the data of the previous release. The checks are in `backup/`.

use std::ffi::OsStr;
use std::process::Command;

use conclave_toolbox::installed;

use crate::scripts::{python_environment, require, run, test_file};

fn run_script(python: impl AsRef<OsStr>, script: &str) {
    require(&["python3", "curl"]);
    let scratch = tempfile::tempdir().unwrap();
    let mut python = Command::new(python);
    python.arg(test_file("backup").join(script)).arg(env!("CARGO_BIN_EXE_conclave"));
    python.arg(scratch.path()).arg(installed("release/previous/conclave").unwrap());
    run(&mut python, script);
}

#[test]
fn data_directory_backup_seed_and_audit_export_of_the_previous_release_stay_usable() {
    run_script("python3", "earlier_release.py");
}

#[test]
fn removed_site_of_the_previous_release_is_reported_and_fenced_once_it_is_upgraded() {
    run_script("python3", "earlier_site.py");
}

#[test]
fn leases_and_rotations_that_the_previous_release_started_are_finished() {
    run_script(python_environment("delivery"), "earlier_databases.py");
}
