//! `conclave keys …`: manages the cluster's keys and a node's master key.

use clap::{Args, Subcommand};
use conclave_client::output::OutputFormat;
use conclave_common::exit::{Exit, Failure};
use conclave_common::text::Text;
use conclave_operations::results::KeysStatus;
use conclave_operations::{
    GetKeys, PrivateText, Rewrap, RotateDataKey, RotateRootKey, RotateTokenKeys,
};
use conclave_server::admin::client;
use conclave_server::config::{Config, UnsealConfig};
use conclave_server::data_dir::NodeDir;

use super::config_arg::ConfigArg;
use super::connection::{CLUSTER_HELP, NodeArg, OPERATE_HELP, send};
use super::exposure::{self, DismissArgs, ExposedArgs, RevokeArgs};
use super::key_recovery::{self, RotateAllArgs};
use super::recovery_shares::{self, RecoveryCommand};
use super::share_arg::ShareArg;
use super::stdout::label;
use super::unseal::PassphraseArg;

/// What the operator does with keys.
#[derive(Debug, Subcommand)]
pub enum KeysCommand {
    /// Generate a new data key and re-encrypt existing secrets in the background.
    ///
    /// Run this command on any voter. The cluster continues to serve requests during the rotation. Previous keys
    /// remain in the keyring, so older backups and snapshots can still be read.
    #[command(after_help = OPERATE_HELP)]
    Rotate(ConfigArg),
    /// Replace the token-signing keys, which invalidates all access tokens.
    ///
    /// Run this command on any voter. Clients must log in again. API keys and passwords are not changed.
    #[command(after_help = OPERATE_HELP)]
    RotateTokens(RotateTokensArgs),
    /// Replace the root key, the data key, the audit key, and the keys for sessions and nonces.
    ///
    /// Run this command on any voter. Only current members receive the new keys, including members that are
    /// down. Users of the web console must log in again. Older backups can still be restored.
    #[command(after_help = OPERATE_HELP)]
    RotateRoot(ConfigArg),
    /// Recover from a stolen node by replacing all keys that the members share.
    ///
    /// Run this command on any voter. It combines `keys rotate-root`, `keys rotate-tokens` and `cluster cert
    /// rotate-ca`, and revokes all unused seeds. The cluster continues to serve requests, but clients must log in
    /// again. If you interrupt the command after the keys are replaced, the cluster finishes the remaining work.
    #[command(after_help = "\
Examples:
  conclave keys rotate-all --remove f2     remove the stolen member, and replace all keys
  conclave keys status --wait              follow the progress again after an interruption
  conclave keys exposed                    list the secrets that you must still rotate")]
    RotateAll(RotateAllArgs),
    /// List the secrets that you must still rotate after `keys rotate-all`.
    ///
    /// Run this command on any member. It shows how many secrets of each kind remain, and how to replace them.
    #[command(after_help = CLUSTER_HELP)]
    Exposed(ExposedArgs),
    /// Permanently invalidate exposed tokens, passwords or keys.
    ///
    /// Run this command on any voter. It affects only the secrets that `keys exposed` lists. Clients that still
    /// depend on a revoked secret stop working.
    Revoke(RevokeArgs),
    /// Remove items that are not secret from the list of exposed secrets.
    ///
    /// Run this command on any voter. The items are not changed, and are not listed again until the next `keys
    /// rotate-all`.
    Dismiss(DismissArgs),
    /// Show the node's unseal method, the encryption keys, and the progress of re-encryption.
    #[command(after_help = CLUSTER_HELP)]
    Status(StatusArgs),
    /// Switch this node to the master key specified in its configuration file.
    ///
    /// First configure the new unseal method in the `[unseal]` section, and then run this command
    /// while the node is running. The node generates the key if it does not exist and re-encrypts its key files
    /// with it. Afterward, the old key can no longer unseal this node. Other nodes are not affected.
    #[command(after_help = "\
Examples:
  conclave keys rewrap --config n1.toml                           prompts for a passphrase if needed
  conclave keys rewrap --config n1.toml --passphrase-file new.txt
  CONCLAVE_MASTER_KEY_FD=3 conclave keys rewrap --config n1.toml 3<new.key

If the node crashes during the change, it requires either the old or the new master key. If you start it
with the wrong one, the error message identifies the required key.")]
    Rewrap(RewrapArgs),
    /// Create and verify recovery shares, which unseal nodes and open backups if their keys are lost.
    #[command(subcommand)]
    Recovery(RecoveryCommand),
}

/// Arguments of `keys rotate-tokens`.
#[derive(Debug, Args)]
pub struct RotateTokensArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// Replace only the key of this account.
    #[arg(long, value_name = "NAME")]
    account: Option<String>,
}

/// Arguments of `keys status`.
#[derive(Debug, Args)]
pub struct StatusArgs {
    #[command(flatten)]
    target: NodeArg,
    /// Wait until a running `keys rotate-all` is complete.
    #[arg(long)]
    wait: bool,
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

/// Runs `conclave keys …`.
///
/// # Errors
/// As the command says.
pub async fn keys(command: KeysCommand, output: OutputFormat) -> Result<(), Failure> {
    let status = match command {
        KeysCommand::Rotate(config) => send(&config, &RotateDataKey {}).await?,
        KeysCommand::RotateRoot(config) => send(&config, &RotateRootKey {}).await?,
        KeysCommand::RotateTokens(RotateTokensArgs { config, account }) => {
            let status = send(&config, &RotateTokenKeys { account }).await?;
            return output.show(&status, || {
                Text::line("Replaced the token-signing keys. Clients must log in again.")
            });
        }
        KeysCommand::RotateAll(args) => return key_recovery::rotate_all(args, output).await,
        KeysCommand::Exposed(args) => return exposure::exposed(args, output).await,
        KeysCommand::Revoke(args) => return exposure::revoke(args, output).await,
        KeysCommand::Dismiss(args) => return exposure::dismiss(args, output).await,
        KeysCommand::Status(args) => {
            let mut connection = args.target.connect().await?;
            if args.wait {
                key_recovery::wait(&mut connection).await?
            } else {
                connection.send(&GetKeys {}).await?
            }
        }
        KeysCommand::Rewrap(args) => {
            let config = args.config.load()?;
            let secret = args.passphrase.rewrap_secret(&config)?;
            let shares = shares_for_rewrap(&config, &args.share)?;
            client::send(&config.node.data, &Rewrap { secret, shares }).await?
        }
        KeysCommand::Recovery(command) => return recovery_shares::run(command, output).await,
    };
    output.show(&status, || text(&status))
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

fn text(status: &KeysStatus) -> Text {
    let opens: Vec<String> = status.generations.iter().map(u32::to_string).collect();
    let resealing = match &status.resealing {
        None => label("unknown (run this command on the leader)", "ask the leader").to_owned(),
        Some(_) if status.generations.len() == 1 => {
            "nothing to do: there is only one key".to_owned()
        }
        Some(known) if known.complete => {
            format!("done: all values are encrypted with data key {}", status.generation)
        }
        Some(known) => {
            let state = if known.runs { "running" } else { "waiting to start" };
            let error = known
                .error
                .as_ref()
                .map_or_else(String::new, |reason| format!("; failed: {reason}"));
            format!("{state}: {} resources, {} values{error}", known.looked_at, known.resealed)
        }
    };
    let lines = [
        format!("unseal     {}", status.unseal),
        format!("master key {}", status.master_key),
        format!("root key   {}", status.root_key),
        format!("{:10} data key {}", label("active", "seals"), status.generation),
        format!("{:10} data keys {}", label("available", "opens"), opens.join(", ")),
        format!("{:10} {resealing}", label("re-encrypt", "resealing")),
        format!("audit key  {}", status.audit_key),
        format!("shares     {}", recovery_shares::summary(status.recovery_shares.as_ref())),
    ];
    let recovery = key_recovery::progress(status).map(|progress| format!("rotate-all {progress}"));
    let kms_key = status.kms_key.as_ref().map(|key| format!("KMS key    {key}"));
    Text::lines(lines.into_iter().chain(kms_key).chain(recovery))
}
