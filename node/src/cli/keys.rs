//! `conclave keys …`: manages the data keys that encrypt secret values, and a node's master key.

use clap::{Args, Subcommand};
use conclave_client::output::OutputFormat;
use conclave_common::exit::Failure;
use conclave_common::text::Text;
use conclave_server::admin::client;
use conclave_server::admin::protocol::{KeysStatus, Request, Response};

use super::config_arg::ConfigArg;
use super::unseal::PassphraseArg;

/// What the operator does with data keys.
#[derive(Debug, Subcommand)]
pub enum KeysCommand {
    /// Create a new data key for new values, and re-encrypt existing values in the background.
    ///
    /// Run it on the machine of any voter; no request fails meanwhile. Older keys stay in the keyring, so
    /// that older backups and snapshots remain readable.
    Rotate(ConfigArg),
    /// Show where this node gets its master key from, the data keys, and the progress of re-encryption.
    Status(ConfigArg),
    /// Change the master key of this node to the one that its configuration file names now.
    ///
    /// First change the section `[unseal]` of the configuration (another file, a passphrase, an HSM), then run
    /// this while the node runs. The node creates the key if it does not exist, and re-encrypts its own files
    /// with it. The old key then no longer unseals this node. Other nodes are not affected.
    #[command(after_help = "\
Examples:
  conclave keys rewrap --config n1.toml                           prompts for a passphrase if needed
  conclave keys rewrap --config n1.toml --passphrase-file new.txt
  CONCLAVE_MASTER_KEY_FD=3 conclave keys rewrap --config n1.toml 3<new.key

After a crash during the change, either the old or the new secret unseals the node; the error at its next
start says which.")]
    Rewrap(RewrapArgs),
}

/// Arguments of `keys rewrap`.
#[derive(Debug, Args)]
pub struct RewrapArgs {
    #[command(flatten)]
    config: ConfigArg,
    #[command(flatten)]
    passphrase: PassphraseArg,
}

/// Runs `conclave keys …`.
///
/// # Errors
/// As the command says.
pub async fn keys(command: KeysCommand, output: OutputFormat) -> Result<(), Failure> {
    let (config, request) = match command {
        KeysCommand::Rotate(config) => (config.load()?, Request::RotateKeys),
        KeysCommand::Status(config) => (config.load()?, Request::Keys),
        KeysCommand::Rewrap(args) => {
            let config = args.config.load()?;
            let secret = args.passphrase.rewrap_secret(&config)?;
            (config, Request::Rewrap { secret })
        }
    };
    let response = client::send(&config.node.data, &request).await?;
    if let Response::Keys(status) = response {
        return output.show(&status, || text(&status));
    }
    Err(response.into_failure())
}

fn text(status: &KeysStatus) -> Text {
    let opens: Vec<String> = status.generations.iter().map(u32::to_string).collect();
    let resealing = match &status.resealing {
        None => "ask the leader".to_owned(),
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
    Text::lines([
        format!("unseal     {}", status.unseal),
        format!("master key {}", status.master_key),
        format!("root key   {}", status.root_key),
        format!("seals      data key {}", status.generation),
        format!("opens      data keys {}", opens.join(", ")),
        format!("resealing  {resealing}"),
    ])
}
