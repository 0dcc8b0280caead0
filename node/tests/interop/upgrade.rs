//! Tests that this version takes over the data of the previous release. The checks are in `backup/`.

use std::process::Command;

use conclave_toolbox::installed;

use crate::scripts::{require, run, test_file};

fn run_script(script: &str) {
    require(&["python3", "curl"]);
    let scratch = tempfile::tempdir().unwrap();
    let mut python = Command::new("python3");
    python.arg(test_file("backup").join(script)).arg(env!("CARGO_BIN_EXE_conclave"));
    python.arg(scratch.path()).arg(installed("release/previous/conclave").unwrap());
    run(&mut python, script);
}

#[test]
fn data_directory_backup_seed_and_audit_export_of_the_previous_release_stay_usable() {
    run_script("earlier_release.py");
}

#[test]
fn removed_site_of_the_previous_release_is_reported_and_fenced_once_it_is_upgraded() {
    run_script("earlier_site.py");
}
