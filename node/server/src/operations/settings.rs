//! The operations that show and change the cluster's settings.

use std::collections::BTreeMap;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::model::cluster::ClusterCommand;
use conclave_domain::model::command::Command;
use conclave_domain::model::feature_level;
use conclave_operations::settings::{
    ConfigChange, SettingChanges, SettingList, SettingStatus, SettingsPlan, Source,
};
use conclave_operations::{ChangeSettings, ListSettings, PlanSettings};
use serde_json::Value;

use super::call::{Call, Outcome, Perform};
use super::deletions;
use crate::backup_store::NEEDS_SHARES;
use crate::cluster_ca::node_names::check_hosts;
use crate::cluster_ca::plan::is_valid_pattern;
use crate::config::{Config, Setting, find_setting, settings};
use crate::running_node::settings::SettingsView;

/// Limits what a setting can add to the state.
const VALUE_BYTES_MAX: usize = 16 << 10;

impl Perform for ListSettings {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let (node, control) = (call.node, &call.node.core.control);
        // Without a leader, the node shows what it has.
        control.barrier().await;
        node.apply_stored_settings()?;
        let view = SettingsView::of(node, control);
        let (config, drift) = (view.applied_to(node.config()), view.drift());
        let is_operator = call
            .remote()
            .is_none_or(|remote| config.api.operator_accounts.contains(remote.role.account()));
        let status = |(key, _, value): (&str, _, String)| SettingStatus {
            key: key.to_owned(),
            value,
            source: config.source_of(key),
            is_cluster_setting: find_setting(key).is_some_and(Setting::is_replicated),
            differing_files: drift
                .iter()
                .filter(|(setting, _)| setting.key == key)
                .flat_map(|(_, files)| files.clone())
                .collect(),
        };
        // A text may name another account, or one of its authenticators.
        let sees_texts =
            is_operator || node.core.state.read(|view| view.state.accounts().count() == 1);
        let is_text = |value: &Value| value.is_string() || value.is_array();
        let all = config
            .printable_values()
            .into_iter()
            .filter(|(_, value, _)| sees_texts || !is_text(value))
            .map(status);
        Ok(SettingList {
            node: node.identity.name.clone(),
            settings: all.filter(|setting| setting.is_cluster_setting || is_operator).collect(),
            ignored: config.ignored_keys().into_iter().map(str::to_owned).collect(),
        })
    }
}

impl Perform for PlanSettings {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        Ok(plan(call, &self.changes).await?.1)
    }
}

impl Perform for ChangeSettings {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let (changes, plan) = plan(call, &self.changes).await?;
        if !plan.deletions.is_empty() && !self.may_delete {
            let text = format!(
                "nothing was changed, because the deletion was not confirmed: {}",
                plan.deletions.join(" ")
            );
            return Err(Failure::new(Exit::Refused, text));
        }
        let described = plan.changes.iter().map(|ConfigChange { key, from, to }| {
            let verb = if self.changes.set.contains_key(key) { "set" } else { "unset" };
            format!("{verb} {key} (from {from:.200} to {to:.200})")
        });
        if changes.is_empty() {
            call.describe("requested settings that the cluster already has".to_owned());
            return Ok(plan);
        }
        call.describe(described.collect::<Vec<_>>().join(", "));
        let by = call.remote().map(|remote| remote.role.clone());
        call.commit(Command::Cluster(ClusterCommand::ChangeSettings { changes, by })).await?;
        call.node.apply_stored_settings()?;
        Ok(plan)
    }
}

/// Validates changes. Returns those that make a difference, as they are stored, and their effect.
async fn plan(
    call: &Call<'_>,
    requested: &SettingChanges,
) -> Result<(BTreeMap<String, Option<String>>, SettingsPlan), Failure> {
    let node = call.node;
    node.core.control.refuse_if_leaderless()?;
    node.core
        .raft
        .read_barrier()
        .await
        .context(Exit::Unavailable, "settings cannot be changed without a leader")?;
    let level = node.core.state.read(|view| view.state.feature_level());
    if level < feature_level::CLUSTER_SETTINGS {
        let text = format!(
            "storing settings requires feature level {}, but the cluster is at {level}; upgrade all members, and remove cluster.feature_level_max from their files",
            feature_level::CLUSTER_SETTINGS
        );
        return Err(Failure::new(Exit::Refused, text));
    }
    node.apply_stored_settings()?;
    let mut view = SettingsView::of(node, &node.core.control);
    let (old, mut changes) = (view.applied_to(node.config()), BTreeMap::new());
    for key in &requested.unset {
        if requested.set.contains_key(key) {
            return Err(Failure::new(
                Exit::Usage,
                format!("{key:.64} cannot be both set and unset"),
            ));
        }
        // Any stored key can be removed, including one of another version.
        if view.stored.remove(key).is_some() {
            changes.insert(key.clone(), None);
        } else {
            storable(key)?;
        }
    }
    for (key, text) in &requested.set {
        if text.len() > VALUE_BYTES_MAX {
            let text = format!(
                "the value of {key:.64} has {} bytes, but at most {VALUE_BYTES_MAX} are allowed",
                text.len()
            );
            return Err(Failure::new(Exit::Configuration, text));
        }
        let value = storable(key)?.value_of(text).to_string();
        if view.stored.insert(key.clone(), value.clone()).as_ref() != Some(&value) {
            changes.insert(key.clone(), Some(value));
        }
    }
    let new = view.applied_to(node.config());
    if changes.values().any(Option::is_some) {
        node.config().check_stored(&view.stored)?;
    }
    for key in changes.keys() {
        check_change(call, key, &new, &view)?;
    }
    let shown = |config: &Config, key: &str| {
        find_setting(key)
            .map_or_else(|| "ignored".to_owned(), |setting| setting.show(config.value_of(key)))
    };
    let effects = changes.keys().map(|key| ConfigChange {
        key: key.clone(),
        from: shown(&old, key),
        to: shown(&new, key),
    });
    let plan = SettingsPlan {
        changes: effects.collect(),
        deletions: deletions::describe(node, &old, &new).await,
    };
    Ok((changes, plan))
}

fn storable(key: &str) -> Result<&'static Setting, Failure> {
    let text = match find_setting(key) {
        Some(setting) if setting.is_replicated() => return Ok(setting),
        Some(_) => format!(
            "{key} is a node setting; change it in the node's file, and reload or restart the node"
        ),
        None => {
            let name = key.rsplit('.').next().unwrap_or_default();
            let similar = settings().filter(|known| {
                known.is_replicated() && name.len() > 3 && known.key.contains(name)
            });
            let similar: Vec<_> = similar.map(|known| known.key).collect();
            let hint = if similar.is_empty() {
                "`conclave cluster config show` lists the settings".to_owned()
            } else {
                format!("did you mean {}?", similar.join(" or "))
            };
            format!("there is no setting {key:.64}; {hint}")
        }
    };
    Err(Failure::new(Exit::Configuration, text))
}

/// The rules that depend on the caller or on the state.
fn check_change(
    call: &Call<'_>,
    key: &str,
    new: &Config,
    view: &SettingsView,
) -> Result<(), Failure> {
    if call.remote().is_some() && find_setting(key).is_some_and(|setting| setting.is_socket_only) {
        let text = format!(
            "{key} controls access to keys or to the audit trail, so it can be stored or removed only on a voter, with --config FILE"
        );
        return Err(Failure::new(Exit::Refused, text));
    }
    if new.source_of(key) != Source::Stored {
        return Ok(());
    }
    if let Some(voter) = view.voter_without_store().filter(|_| {
        key == "audit.archive" && new.audit.archive && !view.stored.contains_key("backup.to")
    }) {
        let text = format!(
            "{key} = true requires a backup store, but {voter} has none; also set backup.to"
        );
        return Err(Failure::new(Exit::Configuration, text));
    }
    let (needed, present) = (
        feature_level::AUDIT_COLLECTOR,
        call.node.core.state.read(|view| view.state.feature_level()),
    );
    if key == "audit.collector" && new.audit.collector.is_some() && present < needed {
        let text = format!(
            "{key} requires feature level {needed}, but the cluster is at {present}; finish the upgrade first, or configure [[audit.output]] on each member"
        );
        return Err(Failure::new(Exit::Refused, text));
    }
    let has_shares = call.node.core.state.read(|view| view.state.recovery_set().is_some());
    if key == "backup.to"
        && !has_shares
        && new.backup.as_ref().is_some_and(|it| it.key_file.is_none())
    {
        return Err(Failure::new(Exit::Refused, NEEDS_SHARES));
    }
    if key == "tls.names" {
        if let Some(name) = new.tls.names.iter().find(|name| !is_valid_pattern(name)) {
            let text = format!(
                "{key} contains {name:?}; specify DNS names or IP addresses, without a port"
            );
            return Err(Failure::new(Exit::Configuration, text));
        }
        let now = call.node.core.control.now();
        call.node
            .core
            .state
            .read(|view| check_hosts(view.state, &new.tls.names, now))
            .context(Exit::Configuration, key)?;
    }
    Ok(())
}
