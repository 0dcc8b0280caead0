//! `conclave run`: starts a command with secrets in its environment or in files, and keeps them current.
//!
//! [`static_secrets`] and [`dynamic_secrets`] talk to the server and publish [`values`]. The [`supervisor`] delivers
//! these to the command. They run concurrently, so an unavailable server never delays a signal or a restart.

mod args;
mod delivery;
mod descendants;
mod dynamic_secrets;
mod entry;
mod format;
mod group_probe;
mod keys;
mod layer;
mod manifest;
mod outage;
mod platform;
mod process;
mod rendered;
mod server;
mod signals;
mod static_secrets;
mod supervisor;
mod template;
mod values;

use std::convert::Infallible;
use std::future::pending;
use std::os::unix::process::ExitStatusExt as _;
use std::process::{ExitCode, ExitStatus};

use conclave_common::exit::{Failure, exit_code};
use conclave_policy::dynamic::DYNAMIC_PREFIX;
use futures::future::{join, join_all};
use tokio::sync::watch;

use crate::session::Session;
pub use args::RunArgs;
use delivery::Delivery;
use dynamic_secrets::DynamicSecrets;
use keys::Keys;
use manifest::Manifest;
use server::Server;
use signals::Signals;
use static_secrets::{Batch, StaticSecrets};
use supervisor::Supervisor;
use values::Values;

/// Runs `conclave run`, and returns the exit code of the command.
///
/// # Errors
/// When the initial values cannot be read or delivered, or the command cannot be started.
pub async fn run(args: RunArgs) -> Result<ExitCode, Failure> {
    let manifest = args.manifest()?;
    let env_file_format = args.env_file_format()?;
    process::check_program(&args, &manifest)?;
    let server = Server::new(Session::open().await?);
    let mut signals = Signals::listen()?;
    let mut delivery = Delivery::new(&manifest, env_file_format)?;
    let values = watch::Sender::default();
    let dynamic = DynamicSecrets::new(&server, &values);
    let result = Box::pin(async {
        let maintenance = tokio::select! {
            fetched = fetch(&args, &manifest, &server, &dynamic, &values) => fetched?,
            signal = signals.shutdown() => return Ok(exit_code(ExitStatus::from_raw(signal.as_raw()))),
        };
        let supervisor = Supervisor::new(&args, &mut delivery, values.subscribe());
        tokio::select! {
            biased;
            result = supervisor.run(&mut signals, &dynamic) => result,
            never = maintenance => match never {},
        }
    })
    .await;
    // Without a command, the files and their leases are for another process.
    if !args.command.is_empty() {
        delivery.remove_files();
    }
    if !args.command.is_empty() || !matches!(result, Ok(ExitCode::SUCCESS)) {
        dynamic.revoke_all().await;
    }
    result
}

/// Publishes the initial values, and returns the task that maintains them.
async fn fetch<'a>(
    args: &'a RunArgs,
    manifest: &'a Manifest,
    server: &'a Server,
    dynamic: &'a DynamicSecrets<'a>,
    values: &'a watch::Sender<Values>,
) -> Result<impl Future<Output = Infallible>, Failure> {
    let (dynamic_ids, static_ids): (Vec<_>, Vec<_>) =
        manifest.variables().into_iter().partition(|id| id.starts_with(DYNAMIC_PREFIX));
    // Static secrets are read first, so that no database user is created if one is missing.
    let mut batches = Batch::read_all(server, &static_ids).await?;
    let mut keys = Keys::new(args, &manifest.environment);
    keys.read(server).await?;
    let mut renewals = Vec::new();
    for id in dynamic_ids {
        let read = Batch::read_all(server, &[id]).await?;
        match dynamic.accept(id, &read) {
            Some(term) => renewals.push(dynamic.maintain(id, term, args.watch)),
            None => batches.extend(read),
        }
    }
    let secrets = StaticSecrets { server, batches, keys };
    secrets.publish(values);
    let changes = async move {
        if !args.watch {
            pending::<()>().await;
        }
        secrets.watch(values).await
    };
    Ok(async { join(changes, join_all(renewals)).await.0 })
}
