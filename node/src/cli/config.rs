//! The `config` commands that read a configuration file.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Subcommand};
use conclave_client::terminal::output::{OutputFormat, print_note};
use conclave_commands::config::settings::{ChangeArgs, change};
use conclave_commands::connection::{Connection, OPERATE_HELP};
use conclave_common::exit::{Exit, Failure};
use conclave_common::text::Text;
use conclave_domain::model::feature_level;
use conclave_operations::ListSettings;
use conclave_operations::settings::{SettingChanges, Source};
use conclave_server::admin::client;
use conclave_server::config::{SettingsFile, upgrade_notes};
use conclave_server::data_dir::NodeDir;
use serde_json::json;

use super::config_arg::{ConfigArg, LoadConfig as _};

/// How long `config check` waits for a running node.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

/// What the operator does with a configuration.
#[derive(Debug, Subcommand)]
pub enum ConfigCommand {
    /// Validate a configuration file without applying it.
    ///
    /// If the file is invalid, the command lists each error with its location and a suggested fix, and exits
    /// with code 3. It also checks the files that the configuration refers to, but not the secrets in them.
    ///
    /// Before an upgrade, run this command on the node with the new binary to list the settings whose default
    /// or meaning has changed. If the node is stopped, add --upgrade-notes.
    Check(CheckArgs),
    /// The commands that the client has too.
    #[command(flatten)]
    Shared(conclave_commands::config::ConfigCommand),
    /// Store all cluster settings of a TOML file in one step.
    ///
    /// Settings that stay in each node's file, such as addresses and paths, are skipped.
    #[command(after_help = OPERATE_HELP)]
    Apply(ApplyArgs),
}

/// Arguments of `config check`.
#[derive(Debug, Args)]
pub struct CheckArgs {
    /// Configuration file to validate. Defaults to the value of --config or CONCLAVE_CONFIG.
    #[arg(conflicts_with = "config")]
    file: Option<PathBuf>,
    #[command(flatten)]
    config: ConfigArg,
    /// List the settings that have changed since earlier versions, even if this machine has no node to upgrade.
    #[arg(long)]
    upgrade_notes: bool,
}

/// Arguments of `config apply`.
#[derive(Debug, Args)]
pub struct ApplyArgs {
    /// TOML file with the settings. It can be a node's configuration file.
    file: PathBuf,
    /// Also remove the stored settings that the file does not contain.
    #[arg(long)]
    prune: bool,
    #[command(flatten)]
    change: ChangeArgs,
}

/// Runs `conclave cluster config …`.
///
/// # Errors
/// As the command says.
pub async fn config(command: ConfigCommand, output: OutputFormat) -> Result<(), Failure> {
    match command {
        ConfigCommand::Check(args) => {
            let config = ConfigArg { config: args.file.or(args.config.config) }.load_for_check()?;
            let changes = upgrade_notes(&config);
            output.show(&json!({ "ok": config.file, "changes": changes }), || {
                format!("{} is valid", config.file.display())
            })?;
            if output == OutputFormat::Text && config.audit.retention.is_none() {
                print_note(
                    "warning: audit.retention_days is not set, so the audit trail grows until the disk \
                     is full, unless the cluster has stored a value; store one with `conclave cluster config set`",
                );
            }
            if output != OutputFormat::Text || changes.is_empty() {
                return Ok(());
            }
            let level =
                if args.upgrade_notes { Some(0) } else { reached_level(&config.node.data).await };
            match level {
                Some(level) => {
                    let news = changes.iter().filter(|note| level < note.outdated_at_level);
                    news.map(Text::line).for_each(print_note);
                }
                None => print_note(
                    "If you are upgrading this node, use --upgrade-notes to list changed defaults.",
                ),
            }
            Ok(())
        }
        ConfigCommand::Shared(command) => conclave_commands::config::config(command, output).await,
        ConfigCommand::Apply(args) => apply(&args, output).await,
    }
}

/// The feature level of the node in `data`, or the newest one if there is no node; `None` if the node cannot be asked.
async fn reached_level(data: &Path) -> Option<u32> {
    if !NodeDir::new(data).is_set_up() {
        let is_hidden =
            data.read_dir().is_err_and(|error| error.kind() == ErrorKind::PermissionDenied);
        return (!is_hidden).then_some(feature_level::NEWEST);
    }
    let status = tokio::time::timeout(STATUS_TIMEOUT, client::status(data)).await.ok()?.ok()?;
    Some(status.level)
}

async fn apply(args: &ApplyArgs, output: OutputFormat) -> Result<(), Failure> {
    let SettingsFile { values, skipped } = SettingsFile::load(&args.file)?;
    if !skipped.is_empty() {
        print_note(format_args!("Skipped these node settings: {}", skipped.join(", ")));
    }
    if values.is_empty() {
        let text = format!(
            "{} contains no cluster settings; to remove stored ones, use `conclave cluster config unset`",
            args.file.display()
        );
        return Err(Failure::new(Exit::Configuration, text));
    }
    let (mut connection, mut unset) = (Connection::open(&args.change.config).await?, Vec::new());
    if args.prune {
        let list = connection.send(&ListSettings {}).await?;
        let stored = list.settings.into_iter().filter(|setting| setting.source == Source::Stored);
        unset.extend(
            stored
                .map(|setting| setting.key)
                .chain(list.ignored)
                .filter(|key| !values.contains_key(key) && !skipped.contains(&key.as_str()))
                // Releasing the level cannot be undone, so it takes a command of its own.
                .filter(|key| key != conclave_server::admin::level_hold::HOLD_SETTING),
        );
    }
    let set = values.into_iter().map(|(key, value)| (key, value.to_string())).collect();
    change(connection, SettingChanges { set, unset }, &args.change, output).await
}
