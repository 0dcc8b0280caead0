//! `conclave cluster config …`: reloads a node, and changes the settings of the cluster.

pub mod settings;

use clap::Subcommand;
use conclave_client::terminal::output::{OutputFormat, print_note};
use conclave_common::exit::Failure;
use conclave_common::text::Text;
use conclave_operations::Reload;
use conclave_operations::settings::{ConfigChange, ReloadResult};

use self::settings::{SetArgs, ShowArgs, UnsetArgs};
use crate::connection::{CLUSTER_HELP, NodeArg, OPERATE_HELP};
use crate::terminal::stdout::label;

/// The `config` commands that read no configuration file.
#[derive(Debug, Subcommand)]
pub enum ConfigCommand {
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
    /// Store a setting in the cluster. It takes effect without a reload.
    ///
    /// It overrides the files of all members, except for the backup store and the trusted proxies.
    ///
    /// If the value shortens a retention, the command shows what will be deleted and asks for confirmation.
    #[command(after_help = OPERATE_HELP)]
    Set(SetArgs),
    /// Remove stored settings, so that each member's file applies again.
    #[command(after_help = OPERATE_HELP)]
    Unset(UnsetArgs),
}

/// Runs `conclave cluster config …`.
///
/// # Errors
/// As the command says.
pub async fn config(command: ConfigCommand, output: OutputFormat) -> Result<(), Failure> {
    match command {
        ConfigCommand::Reload(target) => {
            let reloaded = target.connect().await?.send(&Reload {}).await?;
            for key in &reloaded.overridden {
                print_note(format_args!(
                    "warning: the file's {key} has no effect, because the cluster has stored a value; use `conclave cluster config set`"
                ));
            }
            output.show(&reloaded, || text(&reloaded))
        }
        ConfigCommand::Show(args) => settings::show(&args, output).await,
        ConfigCommand::Set(args) => settings::set(args, output).await,
        ConfigCommand::Unset(args) => settings::unset(args, output).await,
    }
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
