//! `conclave config …`: the configuration file of a node, and the settings of the cluster.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Subcommand};
use conclave_client::output::{OutputFormat, print_note};
use conclave_common::exit::Failure;
use conclave_common::text::Text;
use conclave_domain::feature_level;
use conclave_operations::Reload;
use conclave_server::admin::client;
use conclave_server::config::{ConfigChange, ReloadResult, upgrade_notes};
use conclave_server::data_dir::NodeDir;
use serde_json::json;

use super::config_arg::ConfigArg;
use super::config_settings::{self, ApplyArgs, SetArgs, ShowArgs, UnsetArgs};
use super::connection::{CLUSTER_HELP, NodeArg, OPERATE_HELP};
use super::stdout::label;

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
    /// Reload the configuration of a running node. Equivalent to sending SIGHUP.
    ///
    /// Reloadable settings take effect immediately. Settings that require a restart are listed with their old
    /// and new values. If the file is invalid, nothing is changed and the command exits with code 3.
    #[command(after_help = OPERATE_HELP)]
    Reload(NodeArg),
    /// Show the cluster's settings, each with its value and its source.
    ///
    /// The source is the cluster (stored), the node's environment or file, or the default. If the voters' files
    /// disagree about a deletion, it is the file that keeps the most.
    #[command(after_help = CLUSTER_HELP)]
    Show(ShowArgs),
    /// Store a setting in the cluster. It overrides the files of all members, without a reload.
    ///
    /// If the value shortens a retention, the command shows what will be deleted and asks for confirmation.
    #[command(after_help = OPERATE_HELP)]
    Set(SetArgs),
    /// Remove stored settings, so that each member's file applies again.
    #[command(after_help = OPERATE_HELP)]
    Unset(UnsetArgs),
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

/// Runs `conclave config …`.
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
                     is full, unless the cluster has stored a value; store one with `conclave config set`",
                );
            }
            if output != OutputFormat::Text || changes.is_empty() {
                return Ok(());
            }
            let wants_notes =
                if args.upgrade_notes { Some(true) } else { is_upgrade(&config.node.data).await };
            match wants_notes {
                Some(true) => changes.iter().map(Text::line).for_each(print_note),
                Some(false) => {}
                None => print_note(
                    "If you are upgrading this node, use --upgrade-notes to list changed defaults.",
                ),
            }
            Ok(())
        }
        ConfigCommand::Reload(target) => {
            let reloaded = target.connect().await?.send(&Reload {}).await?;
            for key in &reloaded.overridden {
                print_note(format_args!(
                    "warning: the file's {key} has no effect, because the cluster has stored a value; use `conclave config set`"
                ));
            }
            output.show(&reloaded, || text(&reloaded))
        }
        ConfigCommand::Show(args) => config_settings::show(&args, output).await,
        ConfigCommand::Set(args) => config_settings::set(args, output).await,
        ConfigCommand::Unset(args) => config_settings::unset(args, output).await,
        ConfigCommand::Apply(args) => config_settings::apply(&args, output).await,
    }
}

/// Whether `data` holds a node below the newest feature level; `None` if the node cannot be asked.
async fn is_upgrade(data: &Path) -> Option<bool> {
    if !NodeDir::new(data).is_set_up() {
        let is_hidden =
            data.read_dir().is_err_and(|error| error.kind() == ErrorKind::PermissionDenied);
        return (!is_hidden).then_some(false);
    }
    let status = tokio::time::timeout(STATUS_TIMEOUT, client::status(data)).await.ok()?.ok()?;
    Some(status.level < feature_level::NEWEST)
}

fn text(reloaded: &ReloadResult) -> Text {
    let ReloadResult { applied, needs_restart, .. } = reloaded;
    if applied.is_empty() && needs_restart.is_empty() {
        return "Nothing has changed".into();
    }
    let mut rows = vec![["KEY", "FROM", "TO", ""].map(str::to_owned).to_vec()];
    let mut add = |changes: &[ConfigChange], what: &str| {
        for ConfigChange { key, from, to } in changes {
            rows.push(vec![key.clone(), from.clone(), to.clone(), what.to_owned()]);
        }
    };
    add(applied, label("applied", "in force"));
    add(needs_restart, label("restart required", "after a restart"));
    Text::table(&rows)
}
