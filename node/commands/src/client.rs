//! The client: the program without the server, for laptops and containers.

use std::ffi::OsString;
use std::process::ExitCode;

use clap::Subcommand;
use conclave_client::terminal::output::OutputFormat;
use conclave_common::exit::Failure;

use crate::program::{Cli, fail, install_crypto, print_usage, runtime};
use crate::{backup, cluster, commands, config, edge, keys};

#[derive(Debug, Subcommand)]
enum Command {
    #[command(flatten)]
    Shared(commands::Command),
    /// Manage the cluster: its members, settings, keys and TLS certificates.
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// Manage edges: servers that hold only their own secrets.
    #[command(subcommand)]
    Edge(edge::EdgeCommand),
    /// Show and change the cluster's settings, or reload a node's configuration.
    #[command(subcommand)]
    Config(config::ConfigCommand),
    /// Inspect and rotate encryption keys.
    #[command(subcommand)]
    Keys(keys::KeysCommand),
    /// Create and list backups in the backup store.
    #[command(subcommand)]
    Backup(backup::BackupCommand),
}

/// Runs the client with a command line, the program's name first.
pub fn main(args: Vec<OsString>) -> ExitCode {
    install_crypto();
    let cli = match Cli::parse_with(definition, args) {
        Ok(cli) => cli,
        Err(error) => return print_usage(&error),
    };
    let output = cli.output();
    let ended = runtime().and_then(|runtime| {
        let ended = runtime.block_on(Box::pin(run(cli.command, output)));
        // A thread that reads standard input would never end.
        runtime.shutdown_background();
        ended
    });
    ended.unwrap_or_else(|failure| fail(output, &failure))
}

fn definition() -> clap::Command {
    Cli::<Command>::definition()
        .display_name("conclave-cli")
        .about("The command-line client of Conclave, without the server.")
}

async fn run(command: Command, output: OutputFormat) -> Result<ExitCode, Failure> {
    match command {
        Command::Shared(command) => return commands::run(command, output, definition).await,
        Command::Cluster(command) => return cluster::cluster(command, output).await,
        Command::Edge(command) => return edge::edge(command, output).await,
        Command::Config(command) => config::config(command, output).await?,
        Command::Keys(command) => keys::keys(command, output).await?,
        Command::Backup(command) => backup::run(command, output).await?,
    }
    Ok(ExitCode::SUCCESS)
}
