//! `conclave cluster feature-level`: holds the feature level during an upgrade, and releases it.

use std::io::ErrorKind;
use std::path::Path;

use clap::Subcommand;
use conclave_admin::level_hold::{HOLD_FILE, HOLD_SETTING, LIMIT_ADVICE};
use conclave_client::terminal::output::OutputFormat;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_common::text::Text;
use conclave_domain::model::feature_level::{CLUSTER_SETTINGS, NEWEST};
use conclave_operations::results::{AdminStatus, MemberReport};
use conclave_operations::settings::SettingChanges;
use conclave_operations::{ChangeSettings, ListSettings};
use serde_json::json;

use crate::connection::Connection;
use crate::connection::config_arg::ConfigArg;

/// What the operator does with the feature level.
#[derive(Debug, Subcommand)]
pub enum FeatureLevelCommand {
    /// Keep the cluster at its current feature level, so that an upgrade can be rolled back.
    ///
    /// Run this command before you restart the last member with the new version. If the node still runs a version
    /// without this command, run the new binary on each voter, with its configuration file.
    Hold(ConfigArg),
    /// Let the cluster move to the newest feature level that all members support. The upgrade is then final.
    Release(ConfigArg),
}

pub(super) async fn run(command: FeatureLevelCommand, output: OutputFormat) -> Result<(), Failure> {
    let (config, is_hold) = match &command {
        FeatureLevelCommand::Hold(config) => (config, true),
        FeatureLevelCommand::Release(config) => (config, false),
    };
    let mut connection = Connection::open(config).await?;
    let status = connection.status().await?;
    if status.level < CLUSTER_SETTINGS {
        let text = format!(
            "the cluster is at feature level {}, which cannot store settings; use cluster.feature_level_max in \
             the members' files instead",
            status.level
        );
        return Err(Failure::new(Exit::Refused, text));
    }
    let settings = connection.send(&ListSettings {}).await?.settings;
    let is_known = settings.iter().any(|setting| setting.key == HOLD_SETTING);
    let is_pending = is_hold && !is_known;
    if is_pending {
        request_hold(&connection, &status)?;
    } else {
        let mut changes = SettingChanges::default();
        if is_hold {
            changes.set.insert(HOLD_SETTING.to_owned(), "true".to_owned());
        } else {
            withdraw_request(&connection)?;
            changes.unset.push(HOLD_SETTING.to_owned());
        }
        let result = connection.send(&ChangeSettings { changes, may_delete: false }).await;
        // An earlier release removes a stored key that it does not know, and refuses one that is not stored.
        if let Err(failure) = result
            && (is_known || failure.exit != Exit::Configuration)
        {
            return Err(failure);
        }
    }
    // The level may have risen just before the hold.
    let status = connection.status().await?;
    let level = status.level;
    let is_local = matches!(connection, Connection::Socket(_));
    let held = if is_hold {
        Some(describe_hold(&status, is_pending))
    } else {
        other_hold(&status, is_local)
    };
    let result = json!({ "level": level, "held": held.is_some() });
    let text = held.unwrap_or_else(|| {
        format!(
            "The cluster is at feature level {level}, and moves to a higher one once all members support it."
        )
    });
    output.show(&result, || Text::line(&text))
}

fn describe_hold(status: &AdminStatus, is_pending: bool) -> String {
    let AdminStatus { name, level, .. } = status;
    let held = format!(
        "The cluster stays at feature level {level} until you run `conclave cluster feature-level release`."
    );
    if !is_pending {
        return held;
    }
    format!(
        "{held} Until all members are upgraded, this hold is lost if {name} is replaced, so run this command on each \
         voter before you restart it."
    )
}

/// Describes what still keeps the level down after a release. `is_local`: the node's pending hold was withdrawn.
fn other_hold(status: &AdminStatus, is_local: bool) -> Option<String> {
    let level = status.level;
    let mut advice = status.health.iter().flat_map(|health| &health.advice);
    if let Some(limit) = advice.find(|it| it.code == LIMIT_ADVICE) {
        return Some(format!(
            "The cluster stays at feature level {level}. {} {}",
            limit.message, limit.remedy
        ));
    }
    let holders: Vec<&str> = (status.members.iter())
        .filter(|member| !(is_local && member.id == status.node_id))
        .filter(|member| member.seen.as_ref().is_some_and(|seen| is_holding(seen, level)))
        .map(|member| member.name.as_str())
        .collect();
    (!holders.is_empty()).then(|| {
        format!(
            "The cluster stays at feature level {level}, because it is also held or limited on {}. Run this \
             command there, with --config FILE.",
            holders.join(", ")
        )
    })
}

/// Whether a member has a pending hold or a limit in its file, which only a command on that member can see.
fn is_holding(seen: &MemberReport, cluster_level: u32) -> bool {
    let has_reported = seen.level > 0;
    has_reported
        && seen.version == env!("CARGO_PKG_VERSION")
        && seen.level.max(cluster_level) < NEWEST
}

fn request_hold(connection: &Connection, status: &AdminStatus) -> Result<(), Failure> {
    let is_voter = status.members.iter().any(|one| one.id == status.node_id && one.votes);
    let (Connection::Socket(data), true) = (connection, is_voter) else {
        let text = format!(
            "{} runs version {}, so run this command on a voter, with --config FILE",
            status.name, status.version
        );
        return Err(Failure::new(Exit::Refused, text));
    };
    let path = data.join(HOLD_FILE);
    // It does not follow a symbolic link that the node's user has placed there.
    match std::fs::File::create_new(&path) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        created => created.and_then(|_| sync(data)).context(Exit::Failed, path.display()),
    }
}

fn withdraw_request(connection: &Connection) -> Result<(), Failure> {
    let Connection::Socket(data) = connection else { return Ok(()) };
    let path = data.join(HOLD_FILE);
    match std::fs::remove_file(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed.and_then(|()| sync(data)).context(Exit::Failed, path.display()),
    }
}

fn sync(directory: &Path) -> std::io::Result<()> {
    std::fs::File::open(directory)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_current_member_that_reports_a_lower_level_holds_it() {
        let seen = |version: &str, level| MemberReport {
            version: version.to_owned(),
            level,
            obstacle: None,
            silent_ms: 0,
        };
        let (current, held) = (env!("CARGO_PKG_VERSION"), NEWEST - 1);
        assert!(is_holding(&seen(current, held), held));
        assert!(!is_holding(&seen(current, NEWEST), held));
        assert!(!is_holding(&seen("0.2.0", held), held));
        // A new leader knows the version of a member that is down, but not its level.
        assert!(!is_holding(&seen(current, 0), held));
    }
}
