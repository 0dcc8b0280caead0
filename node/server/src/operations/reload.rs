//! Reloads the configuration file of a running node: validates all of it, applies what can change
//! at run time, and reports what needs a restart.

use conclave_common::exit::{Context, Exit, Failure};
use conclave_control::Control;

use crate::audit::events::{self, ClusterAuditEvent};
use crate::config::{Config, ConfigChange, LoadPurpose, ReloadResult};
use crate::jobs::check_output;
use crate::process::telemetry;
use crate::running_node::RunningNode;
use crate::startup::api_settings::settings;

/// Checks a configuration as far as possible without starting a node.
///
/// # Errors
/// The first problem: file, line, key, value, and what is allowed.
pub fn check(config: &Config) -> Result<(), Failure> {
    check_settings(config)?;
    for output in &config.audit.outputs {
        let what = format!("{}: audit.output", config.file.display());
        check_output(output).context(Exit::Configuration, what)?;
    }
    Ok(())
}

/// Checks the settings of the HTTP API.
///
/// # Errors
/// As [`check`].
pub fn check_settings(config: &Config) -> Result<(), Failure> {
    let name = &config.node.name;
    settings(config, name)?.check().context(Exit::Configuration, config.file.display())
}

/// Applies the changes in the file that need no restart. An invalid file changes nothing.
///
/// # Errors
/// What is wrong with the file.
pub async fn reload(node: &RunningNode) -> Result<ReloadResult, Failure> {
    let result = apply(node);
    record_reload(&node.core.control, &result).await;
    result
}

fn apply(node: &RunningNode) -> Result<ReloadResult, Failure> {
    let now = node.config();
    let written = Config::load_for(&now.file, LoadPurpose::Reload)?;
    check(&written)?;
    let reloaded = now.diff(&written);
    let next = now.with_reloadable_values_of(&written);
    let changed = settings(&next, &node.identity.name)?;
    node.app.change_settings(changed).context(Exit::Configuration, "api")?;
    node.tls.set_proxy_protocol(next.api.proxy_protocol.clone());
    telemetry::change_level(&next.log.level);
    node.update_config(|config| *config = next);
    Ok(reloaded)
}

/// Writes the result to the log and to the audit trail.
async fn record_reload(control: &Control, result: &Result<ReloadResult, Failure>) {
    let named = |changes: &[ConfigChange]| {
        changes.iter().map(|change| change.key.as_str()).collect::<Vec<_>>().join(", ")
    };
    let subject = match result {
        Ok(reloaded) => {
            for ConfigChange { key, from, to } in &reloaded.applied {
                tracing::info!(key, from, to, "config.applied");
            }
            for ConfigChange { key, from, to } in &reloaded.needs_restart {
                tracing::warn!(key, from, to, "config.needs_restart");
            }
            vec![
                ("applied", named(&reloaded.applied)),
                ("needs-restart", named(&reloaded.needs_restart)),
            ]
        }
        Err(failure) => {
            tracing::error!(error = %failure, "config.reload failed; nothing was changed");
            Vec::new()
        }
    };
    let event = ClusterAuditEvent {
        operation: "reload-configuration",
        subject,
        client_ip: String::new(),
        message: "the operator reloaded the configuration".to_owned(),
        error: result.as_ref().err().map(|failure| failure.message.clone()),
    };
    events::record(control, event).await;
}
