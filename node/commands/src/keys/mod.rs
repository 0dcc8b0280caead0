//! `conclave cluster keys …`: manages the cluster's keys.

pub mod exposure;

use std::time::Duration;

use clap::{Args, Subcommand};
use conclave_client::terminal::output::{OutputFormat, print_note};
use conclave_common::exit::Failure;
use conclave_common::text::Text;
use conclave_operations::results::{KeysStatus, RecoveryShares};
use conclave_operations::{GetKeys, RotateDataKey, RotateRootKey, RotateTokenKeys};
use tokio::time::sleep;

use self::exposure::{DismissArgs, ExposedArgs, RevokeArgs};
use crate::connection::config_arg::ConfigArg;
use crate::connection::{CLUSTER_HELP, Connection, NodeArg, OPERATE_HELP, send};
use crate::terminal::stdout::label;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The `keys` commands that need none of the files of a node.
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
    /// down. Console sessions, session keys and invitations end. Older backups can still be restored.
    #[command(after_help = OPERATE_HELP)]
    RotateRoot(ConfigArg),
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

/// Runs `conclave cluster keys …`.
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
        KeysCommand::Exposed(args) => return exposure::exposed(args, output).await,
        KeysCommand::Revoke(args) => return exposure::revoke(args, output).await,
        KeysCommand::Dismiss(args) => return exposure::dismiss(args, output).await,
        KeysCommand::Status(args) => {
            let mut connection = args.target.connect().await?;
            if args.wait {
                wait(&mut connection).await?
            } else {
                connection.send(&GetKeys {}).await?
            }
        }
    };
    output.show(&status, || text(&status))
}

/// The report of `keys status`.
pub fn text(status: &KeysStatus) -> Text {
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
        format!("shares     {}", shares_summary(status.recovery_shares.as_ref())),
    ];
    let recovery = progress(status).map(|progress| format!("rotate-all {progress}"));
    let kms_key = status.kms_key.as_ref().map(|key| format!("KMS key    {key}"));
    Text::lines(lines.into_iter().chain(kms_key).chain(recovery))
}

/// Prints the progress until the recovery is complete.
pub async fn wait(connection: &mut Connection) -> Result<KeysStatus, Failure> {
    let mut shown = String::new();
    loop {
        let status = connection.send(&GetKeys {}).await?;
        if let Some(progress) = progress(&status).filter(|progress| *progress != shown) {
            print_note(format_args!("Key rotation: {progress}"));
            shown = progress;
        }
        if status.recovery.as_ref().is_none_or(|recovery| recovery.completed_at.is_some()) {
            return Ok(status);
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn progress(status: &KeysStatus) -> Option<String> {
    let recovery = status.recovery.as_ref()?;
    Some(if let Some(at) = &recovery.completed_at {
        format!("completed at {at}")
    } else if !recovery.waiting_for.is_empty() {
        let members = recovery.waiting_for.join(", ");
        format!(
            "waiting for {members} to load new certificates (start or remove any member that is down)"
        )
    } else if !recovery.old_certificates.is_empty() {
        format!("replacing cluster certificates ({} remaining)", recovery.old_certificates.len())
    } else if let Some(resealing) = &status.resealing {
        format!("re-encrypting stored values ({} resources checked)", resealing.looked_at)
    } else {
        "re-encrypting stored values on the leader".to_owned()
    })
}

/// The line of `keys status`.
fn shares_summary(shares: Option<&RecoveryShares>) -> String {
    let Some(RecoveryShares { id, shares, threshold, uncovered, exposed, .. }) = shares else {
        return "none".to_owned();
    };
    let coverage = if uncovered.is_empty() {
        "all members are covered".to_owned()
    } else {
        format!("not covered yet, or unreachable: {}", uncovered.join(", "))
    };
    let line = format!("set {id}, {threshold} of {shares} required; {coverage}");
    if exposed.is_empty() {
        return line;
    }
    format!("{line}; master key unchanged since a replaced set: {}", exposed.join(", "))
}
