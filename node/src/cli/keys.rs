//! The `keys` commands that use a node's configuration, its master key or recovery shares.

use clap::{Args, Subcommand};
use conclave_client::terminal::output::OutputFormat;
use conclave_commands::keys::text;
use conclave_common::exit::{Exit, Failure};
use conclave_operations::{PrivateText, Rewrap};
use conclave_server::admin::client;
use conclave_server::config::{Config, UnsealConfig};
use conclave_server::data_dir::NodeDir;

use super::config_arg::{ConfigArg, LoadConfig as _};
use super::key_recovery::{self, RotateAllArgs};
use super::recovery_shares::{self, RecoveryCommand};
use super::share_arg::ShareArg;
use super::unseal::PassphraseArg;

/// What the operator does with keys.
#[derive(Debug, Subcommand)]
pub enum KeysCommand {
    /// The commands that the client has too.
    #[command(flatten)]
    Shared(conclave_commands::keys::KeysCommand),
    /// Recover from a stolen node by replacing all keys that the members share.
    ///
    /// Run this command on any voter. It combines `keys rotate-root`, `keys rotate-tokens` and `cluster cert
    /// rotate-ca`, and revokes all unused seeds. The cluster continues to serve requests, but clients must log in
    /// again. If you interrupt the command after the keys are replaced, the cluster finishes the remaining work.
    #[command(after_help = "\
Examples:
  conclave cluster keys rotate-all --remove f2     remove the stolen member, and replace all keys
  conclave cluster keys status --wait              follow the progress again after an interruption
  conclave cluster keys exposed                    list the secrets that you must still rotate")]
    RotateAll(RotateAllArgs),
    /// Switch this node to the master key specified in its configuration file.
    ///
    /// First configure the new unseal method in the `[unseal]` section, and then run this command
    /// while the node is running. The node generates the key if it does not exist and re-encrypts its key files
    /// with it. Afterward, the old key can no longer unseal this node. Other nodes are not affected.
    #[command(after_help = "\
Examples:
  conclave cluster keys rewrap --config n1.toml                           prompts for a passphrase if needed
  conclave cluster keys rewrap --config n1.toml --passphrase-file new.txt
  CONCLAVE_MASTER_KEY_FD=3 conclave cluster keys rewrap --config n1.toml 3<new.key

If the node crashes during the change, it requires either the old or the new master key. If you start it
with the wrong one, the error message identifies the required key.")]
    Rewrap(RewrapArgs),
    /// Create and verify recovery shares, which unseal nodes and open backups if their keys are lost.
    #[command(subcommand)]
    Recovery(RecoveryCommand),
}

/// Arguments of `keys rewrap`.
#[derive(Debug, Args)]
pub struct RewrapArgs {
    #[command(flatten)]
    config: ConfigArg,
    #[command(flatten)]
    passphrase: PassphraseArg,
    #[command(flatten)]
    share: ShareArg,
}

/// Runs `conclave cluster keys …`.
///
/// # Errors
/// As the command says.
pub async fn keys(command: KeysCommand, output: OutputFormat) -> Result<(), Failure> {
    match command {
        KeysCommand::Shared(command) => conclave_commands::keys::keys(command, output).await,
        KeysCommand::RotateAll(args) => key_recovery::rotate_all(args, output).await,
        KeysCommand::Rewrap(args) => {
            let config = args.config.load()?;
            let secret = args.passphrase.rewrap_secret(&config)?;
            let shares = shares_for_rewrap(&config, &args.share)?;
            let status = client::send(&config.node.data, &Rewrap { secret, shares }).await?;
            output.show(&status, || text(&status))
        }
        KeysCommand::Recovery(command) => recovery_shares::run(command, output).await,
    }
}

fn shares_for_rewrap(config: &Config, share: &ShareArg) -> Result<Vec<PrivateText>, Failure> {
    if config.unseal == UnsealConfig::Shares {
        let collected = share.collect(NodeDir::new(&config.node.data).recovery_set()?)?;
        let texts =
            collected.shares().iter().map(|one| PrivateText::new(one.to_text().to_string()));
        return Ok(texts.collect());
    }
    if share.is_given() {
        let text = "--share is needed only if unseal.by is \"shares\"; omit it";
        return Err(Failure::new(Exit::Usage, text));
    }
    Ok(Vec::new())
}
