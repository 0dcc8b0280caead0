//! Reloads the configuration file of a running node: validates all of it, applies what can change
//! at run time, and reports what needs a restart.

use super::call::{Call, Outcome, Perform};
use conclave_common::exit::{Context, Exit, Failure};
use conclave_operations::Reload;
use conclave_outbound::lockout::LoginGuard;

use crate::config::{Config, ConfigChange, LoadPurpose, ReloadResult};
use crate::jobs::check_output;
use crate::running_node::RunningNode;

/// Checks a configuration as far as possible without starting a node.
///
/// # Errors
/// The first problem: file, line, key, value, and what is allowed.
pub fn check(config: &Config) -> Result<(), Failure> {
    check_settings(config)?;
    for output in &config.audit_outputs {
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
    config.api_settings()?.check().context(Exit::Configuration, config.file.display())
}

/// Applies the changes in the file that need no restart. An invalid file changes nothing.
impl Perform for Reload {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let reloaded = apply(call.node).inspect_err(|failure| {
            tracing::error!(error = %failure, "config.reload failed; nothing was changed");
        })?;
        for ConfigChange { key, from, to } in &reloaded.applied {
            tracing::info!(key, from, to, "config.applied");
        }
        for ConfigChange { key, from, to } in &reloaded.needs_restart {
            tracing::warn!(key, from, to, "config.needs_restart");
        }
        for (name, changes) in
            [("applied", &reloaded.applied), ("needs-restart", &reloaded.needs_restart)]
        {
            let keys: Vec<&str> = changes.iter().map(|change| &*change.key).collect();
            call.note(name, keys.join(", "));
        }
        Ok(reloaded)
    }
}

fn apply(node: &RunningNode) -> Result<ReloadResult, Failure> {
    let now = node.config();
    let written = Config::load_for(&now.file, LoadPurpose::Reload)?;
    check(&written)?;
    let (base, mut reloaded) =
        (now.with_reloadable_values_of(&written).api_settings()?, ReloadResult::default());
    // The reload starts the unseal check, which must find the pause ended.
    LoginGuard::resume_all();
    node.reconfigure(Some(base), |now| {
        reloaded = now.reload_of(&written);
        Some(now.with_reloadable_values_of(&written))
    })?;
    Ok(reloaded)
}
