//! `conclave cluster unseal`, and how other commands read the unseal secret of a node.

use std::path::{Path, PathBuf};

use clap::Args;
use conclave_client::terminal::input;
use conclave_client::terminal::output::OutputFormat;
use conclave_common::exit::{Exit, Failure};
use conclave_operations::results::ShareProgress;
use conclave_operations::{PrivateText, Unseal, UnsealWithShare};
use conclave_server::admin::client;
use conclave_server::config::{Config, SecretSource, UnsealConfig};
use conclave_storage::seal::Secret;
use serde_json::json;
use zeroize::Zeroizing;

use super::config_arg::{ConfigArg, LoadConfig as _};
use super::share_arg::ShareArg;

/// Arguments of `unseal`.
#[derive(Debug, Args)]
pub struct UnsealArgs {
    #[command(flatten)]
    config: ConfigArg,
    #[command(flatten)]
    passphrase: PassphraseArg,
    #[command(flatten)]
    share: ShareArg,
}

/// The option `--passphrase-file`.
#[derive(Debug, Args)]
pub struct PassphraseArg {
    /// Read the node's passphrase from the first line of this file (- for standard input) instead of
    /// prompting for it.
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
}

/// Runs `conclave cluster unseal`.
///
/// # Errors
/// When the passphrase is wrong, or no node is running.
pub async fn unseal(args: UnsealArgs, output: OutputFormat) -> Result<(), Failure> {
    let config = args.config.load()?;
    let status = client::status(&config.node.data).await?;
    if status.part != "sealed" {
        let text = format!("{} is already unsealed", config.node.name);
        return output.show(&json!({ "unsealed": config.node.name }), || text);
    }
    if args.share.is_given() || config.unseal == UnsealConfig::Shares {
        args.passphrase.refuse("recovery shares")?;
        return enter_shares(&config, &args.share, output).await;
    }
    if !config.unseal.is_typed() {
        let reason = status.sealed_reason.unwrap_or_default();
        let text = format!("{} takes no passphrase. It is sealed: {reason}", config.node.name);
        return Err(Failure::new(Exit::Refused, text));
    }
    let passphrase = PrivateText::new(args.passphrase.read_passphrase(&config)?.to_string());
    client::send(&config.node.data, &Unseal { passphrase }).await?;
    show_unsealed(&config, output)
}

fn show_unsealed(config: &Config, output: OutputFormat) -> Result<(), Failure> {
    output.show(&json!({ "unsealed": config.node.name }), || {
        format!("{} is unsealed and is starting", config.node.name)
    })
}

async fn enter_shares(
    config: &Config,
    share: &ShareArg,
    output: OutputFormat,
) -> Result<(), Failure> {
    let (name, mut progress, mut has_rejected) = (&config.node.name, None, false);
    for entry in share.read()? {
        let share = PrivateText::new(entry.text.to_string());
        match client::send(&config.node.data, &UnsealWithShare { share }).await {
            Ok(ShareProgress { missing: 0, .. }) => return show_unsealed(config, output),
            Ok(now) => progress = Some(now),
            Err(failure) if failure.exit == Exit::Refused => {
                entry.report(failure);
                has_rejected = true;
            }
            Err(failure) => return Err(failure),
        }
    }
    if let Some(ShareProgress { accepted, missing }) = &progress {
        output.show(&json!({ "sealed": name, "accepted": accepted, "missing": missing }), || {
            let (count, threshold) = (accepted.len(), accepted.len() + missing);
            format!("{name} has {count} of the {threshold} shares that it needs. Enter the next one within 10 minutes.")
        })?;
    }
    if has_rejected || progress.is_none() {
        let text = format!("{name} is still sealed, and keeps the shares that it has accepted");
        return Err(Failure::new(Exit::Refused, text));
    }
    Ok(())
}

impl PassphraseArg {
    /// The existing passphrase of a node, if its configuration expects a person to type it.
    ///
    /// # Errors
    /// When it cannot be read.
    pub fn existing_passphrase(&self, config: &Config) -> Result<Option<Secret>, Failure> {
        if !config.unseal.is_typed() {
            return Ok(None);
        }
        self.read_passphrase(config).map(|line| Some(Secret::new(line.as_bytes().to_vec())))
    }

    /// Refuses the option, because `other` is used instead.
    pub(super) fn refuse(&self, other: &str) -> Result<(), Failure> {
        let text = format!("--passphrase-file cannot be used with {other}; omit it");
        self.passphrase_file.as_ref().map_or(Ok(()), |_| Err(Failure::new(Exit::Usage, text)))
    }

    fn read_passphrase(&self, config: &Config) -> Result<Zeroizing<String>, Failure> {
        let prompt = format!("Passphrase of {}: ", config.node.name);
        input::read_secret_line(self.passphrase_file.as_deref(), &prompt)
    }

    /// The passphrase for a new node, if its configuration expects a person to type it.
    ///
    /// # Errors
    /// When it cannot be read.
    pub fn new_secret(&self, config: &Config) -> Result<Option<Secret>, Failure> {
        if !config.unseal.is_typed() {
            return Ok(None);
        }
        read_new_passphrase(self.passphrase_file.as_deref(), config).map(Some)
    }

    /// The new unseal secret for `keys rewrap`, if the running node cannot read it by itself: it is typed, or
    /// comes from a credential or file descriptor of this process.
    ///
    /// # Errors
    /// When it cannot be read.
    pub fn rewrap_secret(&self, config: &Config) -> Result<Option<PrivateText>, Failure> {
        let secret = match config.unseal.source() {
            None | Some(SecretSource::File(_)) => return Ok(None),
            Some(SecretSource::Prompt) => {
                read_new_passphrase(self.passphrase_file.as_deref(), config)?
            }
            Some(source @ (SecretSource::Credential(_) | SecretSource::Descriptor(_))) => {
                source.read_secret("secret")?
            }
        };
        let text = std::str::from_utf8(secret.expose_secret()).map_err(|_| {
            Failure::new(Exit::Configuration, "the unseal secret is not valid UTF-8")
        })?;
        Ok(Some(PrivateText::new(text.to_owned())))
    }
}

fn read_new_passphrase(file: Option<&Path>, config: &Config) -> Result<Secret, Failure> {
    let prompt = format!("New passphrase of {}: ", config.node.name);
    let passphrase = input::read_new_secret_line(file, &prompt)?;
    Ok(Secret::new(passphrase.as_bytes().to_vec()))
}
