//! `conclave config …`: the configuration file of a node.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use conclave_client::output::{OutputFormat, print_note};
use conclave_common::exit::Failure;
use conclave_common::text::Text;
use conclave_server::admin::client;
use conclave_server::admin::protocol::{Request, Response};
use conclave_server::config::{ConfigChange, ReloadResult, upgrade_notes};
use serde_json::json;

use super::config_arg::ConfigArg;

/// What the operator does with a configuration.
#[derive(Debug, Subcommand)]
pub enum ConfigCommand {
    /// Validate a configuration file; changes nothing.
    ///
    /// Ends with exit code 3 if it is invalid, and lists all errors with file, line, key, value and a fix. Also
    /// checks the files that it names, as the start of a node does, but not the secrets in them.
    ///
    /// Before an upgrade, run it with the new program: it names the settings whose default or meaning has changed.
    Check(CheckArgs),
    /// Make the running node reload its configuration file, like SIGHUP.
    ///
    /// An invalid file changes nothing (exit code 3). Settings that can change at run time do so at once;
    /// those that need a restart are listed with their old and new value.
    Reload(ConfigArg),
}

/// Arguments of `config check`.
#[derive(Debug, Args)]
pub struct CheckArgs {
    /// The configuration file; by default that of --config or CONCLAVE_CONFIG.
    #[arg(conflicts_with = "config")]
    file: Option<PathBuf>,
    #[command(flatten)]
    config: ConfigArg,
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
            if output == OutputFormat::Text {
                changes.iter().map(Text::line).for_each(print_note);
            }
            Ok(())
        }
        ConfigCommand::Reload(config) => {
            let response = client::send(&config.load()?.node.data, &Request::Reload).await?;
            if let Response::Reloaded(reloaded) = response {
                return output.show(&reloaded, || text(&reloaded));
            }
            Err(response.into_failure())
        }
    }
}

fn text(reloaded: &ReloadResult) -> Text {
    let ReloadResult { applied, needs_restart } = reloaded;
    if applied.is_empty() && needs_restart.is_empty() {
        return "Nothing has changed".into();
    }
    let mut rows = vec![["KEY", "FROM", "TO", ""].map(str::to_owned).to_vec()];
    let mut add = |changes: &[ConfigChange], what: &str| {
        for ConfigChange { key, from, to } in changes {
            rows.push(vec![key.clone(), from.clone(), to.clone(), what.to_owned()]);
        }
    };
    add(applied, "in force");
    add(needs_restart, "after a restart");
    Text::table(&rows)
}
