//! Tests that this version takes over the data of the previous release. The checks are in `backup/earlier_release.py`.

use std::process::Command;

use conclave_toolbox::installed;

use crate::scripts::{require, run, test_file};

#[test]
fn data_directory_backup_seed_and_audit_export_of_the_previous_release_stay_usable() {
    require(&["python3", "curl"]);
    let scratch = tempfile::tempdir().unwrap();
    let mut python = Command::new("python3");
    python.arg(test_file("backup/earlier_release.py")).arg(env!("CARGO_BIN_EXE_conclave"));
    python.arg(scratch.path()).arg(installed("release/previous/conclave").unwrap());
    run(&mut python, "earlier_release.py");
}
