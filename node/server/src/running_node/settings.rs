//! The cluster's settings as a member sees them: what is stored, and what the members' files say.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::{Exit, Failure};
use conclave_control::Control;
use conclave_domain::cluster_types::SettingValues;
use conclave_domain::records::MemberRole;
use conclave_operations::settings::Source;

use super::member::Member;
use crate::cluster_ca::plan::hosts;
use crate::config::{Config, Drift, MemberFile, drift, settings};

/// How soon a job asks again when [`retention_config`] has no answer.
pub(crate) const UNTIL_REPORTED: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(crate) struct SettingsView {
    pub(crate) stored: SettingValues,
    members: Vec<MemberFile>,
    hosts: BTreeSet<String>,
    /// The files that differ from what the log has recorded, by member ID.
    pub(crate) unrecorded: BTreeMap<u64, SettingValues>,
    /// The voters whose files are unknown, by ID.
    pub(crate) unknown_voters: BTreeMap<u64, String>,
}

impl SettingsView {
    /// The leader knows the files from the members' reports, and the others from the log.
    pub(crate) fn of(node: &dyn Member, control: &Control) -> Self {
        let (own, raft_members) = (node.config().file_values(), control.raft().members());
        control.state().read(|view| {
            let recorded = view.state.cluster_settings();
            let mut found = Self {
                stored: recorded.map(|all| all.stored.clone()).unwrap_or_default(),
                ..Self::default()
            };
            for (id, member) in view.state.cluster_members() {
                found.hosts.extend(hosts(&member.api_url, &member.peer_address));
                let status = node.member_monitor().member(*id).and_then(|health| health.status);
                let is_old_version =
                    status.as_ref().is_some_and(|status| !status.version.is_empty());
                let reported = if *id == control.node_id() {
                    Some(own.clone())
                } else {
                    status.and_then(|status| status.settings)
                };
                let recorded = recorded.and_then(|all| all.files.get(id));
                if let Some(values) = reported.as_ref().filter(|values| Some(*values) != recorded) {
                    found.unrecorded.insert(*id, values.clone());
                }
                let (name, is_voter) = (member.name.clone(), member.role == MemberRole::Voter);
                if let Some(values) = reported.or_else(|| recorded.cloned()) {
                    found.members.push(MemberFile { name, is_voter, values });
                } else if !is_old_version
                    && raft_members.members.get(id).is_some_and(|known| known.voter)
                {
                    found.unknown_voters.insert(*id, name);
                }
            }
            found
        })
    }

    /// The configuration with the stored values and, where files disagree about a deletion, the value that keeps the
    /// most.
    pub(crate) fn applied_to(&self, config: Arc<Config>) -> Arc<Config> {
        config.with_cluster(&self.stored, &self.members).map_or(config, Arc::new)
    }

    /// A voter that could not write archives if it became the leader.
    pub(crate) fn voter_without_store(&self) -> Option<&str> {
        self.members
            .iter()
            .find(|member| member.is_voter && !member.has_store())
            .map(|member| &*member.name)
    }

    pub(crate) fn drift(&self) -> Vec<Drift> {
        drift(&self.stored, &self.members, &self.hosts)
    }

    /// As [`Self::applied_to`], for a job that deletes according to this section.
    ///
    /// # Errors
    /// If one of its limits is ignored, and might have kept more.
    pub(crate) fn for_deletion(
        &self,
        config: Arc<Config>,
        section: &str,
    ) -> Result<Arc<Config>, Failure> {
        let config = self.applied_to(config);
        let ignored = config.ignored_keys();
        match limits(section).find(|key| ignored.contains(key)) {
            None => Ok(config),
            Some(key) => Err(Failure::new(
                Exit::Configuration,
                format!(
                    "nothing is deleted, because this node refuses the cluster's value of {key}; replace it with `conclave config set`"
                ),
            )),
        }
    }
}

/// The keys of a section that limit a deletion.
fn limits(section: &str) -> impl Iterator<Item = &'static str> {
    let keys = settings().filter(|setting| setting.limits_deletion()).map(|setting| setting.key);
    keys.filter(move |key| key.split('.').next() == Some(section))
}

/// The configuration by which the leader deletes the data of a section; `None` while a voter's file might keep more.
///
/// # Errors
/// As [`SettingsView::for_deletion`].
pub(crate) fn retention_config(
    node: &dyn Member,
    control: &Control,
    section: &str,
) -> Result<Option<Arc<Config>>, Failure> {
    let view = SettingsView::of(node, control);
    let config = view.for_deletion(node.config(), section)?;
    let is_certain = view.unknown_voters.is_empty()
        || limits(section).all(|key| config.source_of(key) == Source::Stored);
    Ok(is_certain.then_some(config))
}
