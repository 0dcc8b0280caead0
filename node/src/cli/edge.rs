//! The `edge` command that sets up the machine of an edge.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Subcommand};
use conclave_client::terminal::output::OutputFormat;
use conclave_common::exit::Failure;
use conclave_common::text::Text;
use conclave_server::data_dir::owner::become_node_user;
use conclave_server::edge::join::join;
use conclave_server::process::systemd::start_command;
use conclave_server::runtime::lifecycle::{OnDamage, serve};

use super::new_config::NewEdgeConfigArgs;
use super::unseal::PassphraseArg;

/// What the operator does with edges.
#[derive(Debug, Subcommand)]
pub enum EdgeCommand {
    /// Set up this machine as an edge, using a seed file.
    #[command(after_help = "\
Examples:
  conclave edge join --seed branch.seed
  conclave edge join --seed branch.seed --config branch.toml --api-port 8443 --start")]
    Join(JoinArgs),
    /// The commands that the client has too.
    #[command(flatten)]
    Shared(conclave_commands::edge::EdgeCommand),
}

/// Arguments of `edge join`.
#[derive(Debug, Args)]
pub struct JoinArgs {
    /// Path to the seed file, or - for standard input. It can be used only once.
    #[arg(long, value_name = "FILE")]
    seed: PathBuf,
    /// Run the edge in the foreground once it has joined.
    #[arg(long)]
    start: bool,
    #[command(flatten)]
    passphrase: PassphraseArg,
    #[command(flatten)]
    config: NewEdgeConfigArgs,
}

/// Runs `conclave edge …`.
///
/// # Errors
/// As the command says.
pub async fn edge(command: EdgeCommand, output: OutputFormat) -> Result<ExitCode, Failure> {
    let args = match command {
        EdgeCommand::Shared(command) => {
            return conclave_commands::edge::edge(command, output).await;
        }
        EdgeCommand::Join(args) => args,
    };
    let seed = conclave_server::membership::seed::read_edge(&args.seed)?;
    let config = args.config.load(&seed)?;
    let secret = become_node_user(&config, args.passphrase.new_secret(&config)?)?;
    let joined = join(&config, &seed, secret).await?;
    output.show(&joined, || {
        let start = format!("Start the edge: {}", start_command(&config.file));
        Text::line(format_args!(
            "Joined cluster {} as the edge {}.",
            joined.cluster_id, joined.host
        ))
        .then(format_args!("Clients use {}, and trust the cluster's root certificate.", joined.url))
        .then(Text::lines((!args.start).then_some(start)))
    })?;
    if args.start {
        serve(&config, false, OnDamage::Fail).await?;
    }
    Ok(ExitCode::SUCCESS)
}
