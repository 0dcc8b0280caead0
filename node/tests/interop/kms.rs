//! Tests of unsealing with a key management service: OpenBao, moto, and simulations of Azure and Google Cloud.

use std::process::Command;

use crate::scripts::{python_environment, run, scratch_dir, test_file};

fn run_unseal_script(name: &str) {
    let scratch = scratch_dir();
    let mut python = Command::new(python_environment("unseal"));
    python.arg(test_file("unseal").join(name));
    run(python.arg(env!("CARGO_BIN_EXE_conclave")).arg(scratch.path()), name);
}

#[test]
fn nodes_unseal_with_each_service_and_survive_its_loss() {
    run_unseal_script("main.py");
}

#[test]
fn simulations_work_with_the_packages_of_the_vendors() {
    run_unseal_script("vendor_clients.py");
}
