//! Tests of clusters whose clocks are wrong, or pass through years, under libfaketime.

use std::process::Command;

use conclave_toolbox::installed;

use crate::scripts::{python_environment, require, run, test_file};

fn run_script(script: &str, settings: &[(&str, &str)]) {
    require(&["faketime", "curl", "openssl"]);
    let directory = tempfile::tempdir().unwrap();
    let mut python = Command::new(python_environment("delivery"));
    python.arg(test_file("clocks").join(script)).arg(env!("CARGO_BIN_EXE_conclave"));
    run(python.arg(directory.path()).envs(settings.iter().copied()), script);
}

#[test]
fn wrong_clocks_delete_nothing_and_leave_no_invalid_certificate() {
    run_script("wrong_clocks.py", &[]);
}

#[test]
fn backups_and_stopped_clusters_return_after_their_cas_have_expired() {
    require(&["faketime", "curl", "openssl", "python3"]);
    let directory = tempfile::tempdir().unwrap();
    let mut python = Command::new("python3");
    python.arg(test_file("clocks/expired_cas.py")).arg(env!("CARGO_BIN_EXE_conclave"));
    python.arg(directory.path()).arg(installed("release/previous/conclave").unwrap());
    run(&mut python, "expired_cas.py");
}

#[test]
fn archives_skip_lost_records_after_a_day_and_the_trail_says_so() {
    run_script("lost_records.py", &[]);
}

#[test]
fn decade_needs_no_operator() {
    let is_set = std::env::var_os("CONCLAVE_YEARS").is_some();
    run_script("decade.py", if is_set { &[] } else { &[("CONCLAVE_YEARS", "1.5")] });
}
