//! The `conclave` process: the server, the command line, and what connects the other crates.
//!
//! | module | what it is |
//! |---|---|
//! | [`cli`], [`client`] | what can be typed; the client verbs over the public API |
//! | [`config`] | one TOML file, checked once; the only reader of the environment |
//! | [`compose`], `api_settings` | builds all parts of a node and connects them |
//! | [`running_node`], [`propose`] | a node that runs; how it commits its own commands |
//! | [`bootstrap`], [`join`], [`seed`], [`seed_service`] | creating a cluster; joining one |
//! | [`history`] | what changed in the cluster, as readable events |
//! | [`audit_export`] | the format of audit exports, and their verification |
//! | [`restore`], [`recover`], [`reinitialize`] | a new cluster from a backup or one survivor |
//! | [`peer_service`], [`peer_client`] | calls between nodes besides consensus |
//! | [`members`] | a member in the log, for Raft, and as JSON |
//! | [`audit_events`], [`refusals`] | audit records of cluster changes, and of refused peers |
//! | [`disk_space`] | disk space that is reserved in advance |
//! | [`node_dir`] | the files in a data directory, and the keys in them |
//! | [`unseal`] | how a node gets its master key, and what it answers until then |
//! | [`certificates`] | the cluster's certificate authority and its certificates |
//! | `service_ca` | certificate authorities for services |
//! | [`monitor`] | the state of all members and their last day, as each node keeps them |
//! | [`admin`] | the admin socket |
//! | [`backup`] | the whole cluster in one file |
//! | [`jobs`] | background tasks, such as membership changes and rotations |
//! | [`lifecycle`], `shutdown`, [`reload`] | start, drain and stop a server; reload its configuration |
//! | `systemd`, `kubernetes` | what a node tells systemd; how pods form a cluster |
//! | `local_socket` | tokens for programs on the same machine, without credentials |
//! | [`dev`] | a whole cluster of child processes on one machine |
//! | [`clock`], [`telemetry`], [`metrics`], [`exit`] | wall clock, logs, metrics, exit codes |

pub mod admin;
mod api_settings;
pub mod audit_events;
pub mod audit_export;
pub mod backup;
pub mod bootstrap;
pub mod certificates;
pub mod cli;
pub mod client;
pub mod clock;
pub mod compose;
pub mod config;
pub mod dev;
pub mod disk_space;
pub mod exit;
pub mod history;
pub mod jobs;
pub mod join;
mod kubernetes;
pub mod lifecycle;
mod local_socket;
pub mod members;
pub mod metrics;
pub mod monitor;
pub mod node_dir;
pub mod peer_client;
pub mod peer_service;
pub mod propose;
mod raft_runtime;
pub mod recover;
pub mod refusals;
pub mod reinitialize;
pub mod reload;
pub mod restore;
pub mod running_node;
pub mod seed;
pub mod seed_service;
mod service_ca;
mod shutdown;
mod systemd;
pub mod telemetry;
pub mod text;
mod tls;
pub mod unseal;

use std::ffi::OsString;
use std::process::ExitCode;
use std::time::Duration;

use crate::cli::output::{check_write, print_note};
use crate::exit::{Exit, Failure};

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
        Err(error) => {
            let code = u8::try_from(error.exit_code()).unwrap_or(Exit::Usage as u8);
            return match check_write(error.print(), "") {
                Err(failure) if failure.exit == Exit::BrokenPipe => Exit::BrokenPipe.into(),
                Err(_) => {
                    print_note("conclave: invalid command line");
                    ExitCode::from(code)
                }
                Ok(()) => ExitCode::from(code),
            };
        }
    };
    let output = cli.output();
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            return cli::fail(
                output,
                &Failure::new(Exit::Failed, format!("cannot start worker threads: {error}")),
            );
        }
    };
    // The future of a whole node is large, so it goes on the heap.
    let ended = runtime.block_on(Box::pin(cli::run(cli)));
    // A disk that hangs must not keep a process alive that has stopped because of a fault.
    let within = Duration::from_secs(2);
    std::thread::scope(|scope| {
        scope.spawn(|| raft_runtime::stop_raft_runtime(within));
        runtime.shutdown_timeout(within);
    });
    match ended {
        Ok(code) => code,
        Err(failure) => cli::fail(output, &failure),
    }
}

/// Makes aws-lc-rs the crypto provider of the process. Calling it again does nothing.
pub fn install_crypto() {
    if rustls::crypto::aws_lc_rs::default_provider().install_default().is_err() {
        tracing::trace!("a crypto provider is already installed");
    }
}
pub mod watchdog;
