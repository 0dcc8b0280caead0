//! `conclave host`: disables and enables hosts, and changes their credentials.

use clap::{Args, Subcommand};
use conclave_common::exit::Failure;
use conclave_domain::types::id::ResourceKind;

use super::credentials::{RotateArgs, rotate};
use super::secret_ids::{self, SecretIdCommand};
use super::users::disable;
use crate::routes::lookup::host_name;
use crate::terminal::output::OutputFormat;

/// Manage hosts and their credentials.
#[derive(Debug, Subcommand)]
pub enum HostCommand {
    /// Prevent an application from logging in, and revoke all of its tokens and database leases.
    Disable(HostArg),
    /// Let a disabled application log in again.
    Enable(HostArg),
    /// Rotate an API key. The old key stops working immediately.
    #[command(after_help = "\
Examples:
  conclave app rotate-api-key app/web-01 --key-file web-01.key
  conclave app rotate-api-key                   # Rotate the key of the logged-in application")]
    RotateApiKey(RotateArgs),
    /// Manage the secret IDs with which Vault clients log in through AppRole.
    #[command(subcommand)]
    SecretId(SecretIdCommand),
}

/// The host that a command applies to.
#[derive(Debug, Args)]
pub struct HostArg {
    /// Name of the application.
    #[arg(value_name = "NAME")]
    id: String,
}

/// `conclave app …`, and its earlier spelling `host`.
///
/// # Errors
/// When the server refuses.
pub async fn host(command: HostCommand, output: OutputFormat) -> Result<(), Failure> {
    match command {
        HostCommand::Disable(args) => {
            disable::run(ResourceKind::Host, host_name(&args.id).await?, true, output).await
        }
        HostCommand::Enable(args) => {
            disable::run(ResourceKind::Host, host_name(&args.id).await?, false, output).await
        }
        HostCommand::RotateApiKey(args) => rotate("host", args, output).await,
        HostCommand::SecretId(command) => secret_ids::run(command, output).await,
    }
}
