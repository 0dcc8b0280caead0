//! The program `conclave`: the server's program. It adds to `conclave_commands` the commands that need a node's files,
//! development clusters and the commands for
//! Kubernetes pods. This crate parses arguments and prints results. It must not contain what a node does, which is in
//! `conclave_server`, or what a user's command does, which is in `conclave_client`.

pub mod cli;
pub mod dev;
mod former_paths;
mod kubernetes;

use std::ffi::OsString;
use std::process::ExitCode;
use std::time::Duration;

pub use former_paths::*;

pub use conclave_commands::program::install_crypto;
use conclave_commands::program::{print_usage, runtime};
use conclave_server::process::raft_runtime;
use conclave_server::process::termination::terminate;

/// Runs the program with a command line, the program's name first. Other binaries of the workspace
/// call it too, so that they can start themselves again as nodes.
pub fn main_with(args: impl Iterator<Item = OsString>) -> ExitCode {
    run(args.collect())
}

/// Not generic: a generic function, here the whole server, would be compiled again for each binary.
fn run(args: Vec<OsString>) -> ExitCode {
    install_crypto();
    let cli = match cli::parse(args.into_iter()) {
        Ok(cli) => cli,
        Err(error) => return print_usage(&error),
    };
    let output = cli.output();
    let runtime = match runtime() {
        Ok(runtime) => runtime,
        Err(failure) => return cli::fail(output, &failure),
    };
    // The future of a whole node is large, so it goes on the heap.
    let ended = runtime.block_on(Box::pin(cli::run(cli)));
    // A disk that hangs must not keep a process alive that has stopped because of a fault.
    let within = Duration::from_secs(2);
    std::thread::scope(|scope| {
        scope.spawn(|| raft_runtime::stop_raft_runtime(within));
        runtime.shutdown_timeout(within);
    });
    let is_log_read = conclave_server::process::log_queue::flush();
    terminate(match ended {
        Ok(code) => code,
        Err(failure) if is_log_read => cli::fail(output, &failure),
        Err(failure) => failure.exit.into(),
    })
}
