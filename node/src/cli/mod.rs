//! The commands of the server's program: those of the client, and those that need the files of a node.

pub mod backup;
pub mod backup_store;
pub mod cluster;
pub mod config;
pub mod config_arg;
pub mod edge;
pub mod inherited_set;
mod key_recovery;
pub mod keys;
mod kubernetes;
mod man_pages;
mod new_config;
mod recovery_shares;
mod rehearsal;
mod running_node;
mod share_arg;
pub mod unseal;

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Args, Subcommand};
pub use conclave_commands::cluster::cert as cluster_cert;
pub use conclave_commands::keys::exposure;
pub use conclave_commands::program::fail;
pub use conclave_commands::{audit, cert, history};
use conclave_common::exit::Failure;
use conclave_server::runtime::lifecycle;

use crate::dev;
use backup::{BackupCommand, RestoreArgs};
use cluster::ClusterCommand;
use config::ConfigCommand;
use config_arg::{ConfigArg, LoadConfig as _};
use keys::KeysCommand;
use unseal::UnsealArgs;

/// The arguments of `conclave`.
pub type Cli = conclave_commands::program::Cli<Command>;

/// The commands of the server's program.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Start a Conclave node.
    Server(ServerArgs),
    /// Manage the cluster: its members, settings, keys and TLS certificates.
    #[command(subcommand)]
    Cluster(ClusterCommand),
    /// Manage edges: servers in less trusted places that hold only their own secrets.
    #[command(subcommand)]
    Edge(edge::EdgeCommand),
    /// Unseal a node with its passphrase, or with recovery shares.
    ///
    /// If unseal.by is "passphrase" and no passphrase source is configured, the node starts sealed and returns
    /// HTTP 503 until it is unsealed. Recovery shares unseal a node with any method. The node keeps the shares that
    /// it has accepted for 10 minutes after the latest one, so their holders can enter them one after another. Run
    /// this command on the node itself.
    #[command(after_help = "\
Examples:
  conclave cluster unseal --config n1.toml                      # prompt for the passphrase
  conclave cluster unseal --config n1.toml --passphrase-file -  # read it from standard input
  conclave cluster unseal --config n1.toml --share              # prompt for one recovery share")]
    Unseal(UnsealArgs),
    /// Show and change the cluster's settings, and validate or reload a node's configuration.
    #[command(
        subcommand,
        after_help = "\
Examples:
  conclave cluster config check n1.toml && conclave cluster config reload --config n1.toml"
    )]
    Config(ConfigCommand),
    /// Inspect and rotate encryption keys.
    #[command(subcommand)]
    Keys(KeysCommand),
    /// Create, verify and restore backups.
    #[command(subcommand)]
    Backup(BackupCommand),
    /// Create a new cluster from a backup.
    #[command(after_help = "\
This machine becomes the first node. Configure it as you would for `cluster init`, with an empty data
directory. The new cluster has a new ID, so it does not accept nodes or seeds from the old cluster. API keys
and the root certificate in the backup remain valid. All changes made after the backup, including
revocations, are lost.

Recovery shares (--share) decrypt any backup that was created after them. Without shares, a scheduled backup
requires its backup key, and a backup file requires the master key of the node that created it. Copy that
node's key file to the path in node.master_key_file, or specify it with --backup-key-file. If that node used
a passphrase or an HSM, use the same [unseal] section, or specify its configuration file with --backup-config.
The new node's own configuration determines the master key that it uses afterward.

Examples:
  conclave backup restore --host n1.example.com --from /var/backups/conclave --share
  conclave backup restore --config n1.toml conclave-2026-11-22.backup
  conclave server --config n1.toml
  conclave cluster seed --config n1.toml --name n2 --role voter --out n2.seed")]
    Restore(RestoreArgs),
    /// Run a local cluster for development and testing.
    #[command(after_help = "\
Examples:
  conclave dev                      # run until you press Ctrl-C
  conclave dev --data ./dev         # keep data and ports between runs
  conclave dev --run pytest tests/  # run a command against the cluster
  conclave dev --voters 5 --followers 2")]
    Dev(DevArgs),
    /// The commands that the client has too.
    #[command(flatten)]
    Shared(conclave_commands::commands::Command),
    /// Generate man pages.
    ManPages(man_pages::ManPagesArgs),
    /// Bootstrap a cluster on Kubernetes (used by the Helm chart).
    #[command(subcommand)]
    Kubernetes(kubernetes::KubernetesCommand),
}

/// Arguments of `server`.
#[derive(Debug, Args)]
pub struct ServerArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// Exit when standard input is closed, so that this process does not outlive its parent.
    #[arg(long, hide = true)]
    end_with_stdin: bool,
}

/// Arguments of `dev`.
#[derive(Debug, Args)]
pub struct DevArgs {
    /// Data directory. Defaults to a temporary directory that is deleted on exit.
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Number of sites. With 2, the cluster has the active site `a` and the passive site `b`.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=2))]
    sites: u8,
    /// Number of voters per site.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=9))]
    voters: u8,
    /// Number of followers.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(0..=9))]
    followers: u8,
    /// Number of edges. Those of an earlier run with the same --data directory are always started.
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u8).range(0..=9))]
    edges: u8,
    /// Serve the web console from this directory, such as api/console, instead of the built-in files.
    #[arg(long, value_name = "DIR")]
    console: Option<PathBuf>,
    /// Run this command with the CONJUR_* variables set, then stop the cluster and return the command's exit code.
    #[arg(
        long,
        num_args = 1..,
        allow_hyphen_values = true,
        trailing_var_arg = true,
        value_name = "CMD"
    )]
    run: Vec<OsString>,
}

/// Runs the parsed command.
///
/// # Errors
/// As the command says.
pub async fn run(cli: Cli) -> Result<std::process::ExitCode, Failure> {
    conclave_commands::connection::config_arg::install_reader(|argument| {
        Ok(argument.load()?.node.data)
    });
    let output = cli.output();
    match cli.command {
        Command::Server(args) => {
            let config = args.config.load_for_start()?;
            lifecycle::serve(&config, args.end_with_stdin, lifecycle::OnDamage::Restart).await?;
        }
        Command::Cluster(command) => return cluster::cluster(command, output).await,
        Command::Edge(command) => return edge::edge(command, output).await,
        Command::Unseal(args) => unseal::unseal(args, output).await?,
        Command::Config(command) => config::config(command, output).await?,
        Command::Keys(command) => keys::keys(command, output).await?,
        Command::Backup(command) => return backup::backup(command, output).await,
        Command::Restore(args) => backup::restore(args, output).await?,
        Command::Dev(args) => {
            let options = dev::DevOptions {
                data: args.data,
                sites: args.sites,
                voters: args.voters,
                followers: args.followers,
                edges: args.edges,
                console: args.console,
                run: args.run,
                output,
            };
            return dev::command(options).await;
        }
        Command::Shared(command) => {
            return conclave_commands::commands::run(command, output, definition).await;
        }
        Command::ManPages(args) => man_pages::write(&args, definition(), output)?,
        Command::Kubernetes(command) => kubernetes::kubernetes(command).await?,
    }
    Ok(std::process::ExitCode::SUCCESS)
}

/// Parses a command line; the first argument is the program's name.
///
/// # Errors
/// The error of clap, also for `--help` and `--version`.
pub fn parse(args: impl Iterator<Item = OsString>) -> Result<Cli, clap::Error> {
    Cli::parse_with(definition, args.collect())
}

/// All commands and options, with their help.
pub fn definition() -> clap::Command {
    Cli::definition()
}
