//! The cluster's settings as a member sees them: what is stored, and what the members' files say.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::{Exit, Failure};
use conclave_control::Control;
use conclave_domain::model::cluster::SettingValues;
use conclave_domain::model::records::MemberRole;
use conclave_operations::settings::Source;
use futures::future::join_all;

use super::member::Member;
use super::peer_client::fetch_status;
use crate::cluster_ca::plan::hosts;
use crate::config::{Config, Drift, MemberFile, Scope, Setting, drift, settings};

/// How soon a job asks again when [`retention_config`] has no answer.
pub(crate) const UNTIL_REPORTED: Duration = Duration::from_millis(500);

/// How long a member may take to report its file.
const REPORT_DEADLINE: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(crate) struct SettingsView {
    pub(crate) stored: SettingValues,
    members: Vec<MemberFile>,
    hosts: BTreeSet<String>,
    /// The files that differ from what the log has recorded, by member ID.
    pub(crate) unrecorded: BTreeMap<u64, SettingValues>,
    /// The members whose files are unknown, with empty values. Those of 0.1.0 do not report them.
    pub(crate) unknown: BTreeMap<u64, MemberFile>,
}

impl SettingsView {
    /// The leader knows the files from the members' reports, and the others from the log.
    pub(crate) fn of(node: &dyn Member, control: &Control) -> Self {
        let own = node.config().file_values();
        control.state().read(|view| {
            let recorded = view.state.cluster_settings();
            let mut found = Self {
                stored: recorded.map_or_default(|all| all.stored.clone()),
                ..Self::default()
            };
            for (id, member) in view.state.cluster_members() {
                found.hosts.extend(hosts(&member.api_url, &member.peer_address));
                let reported = if *id == control.node_id() {
                    Some(own.clone())
                } else {
                    node.member_monitor().member(*id).and_then(|health| health.status?.settings)
                };
                let recorded = recorded.and_then(|all| all.files.get(id));
                if let Some(values) = reported.as_ref().filter(|values| Some(*values) != recorded) {
                    found.unrecorded.insert(*id, values.clone());
                }
                let file = |values| MemberFile {
                    name: member.name.clone(),
                    is_voter: member.role == MemberRole::Voter,
                    values,
                };
                match reported.or_else(|| recorded.cloned()) {
                    Some(values) => found.members.push(file(values)),
                    None => drop(found.unknown.insert(*id, file(SettingValues::new()))),
                }
            }
            found
        })
    }

    /// Asks the members whose files are unknown. Only the leader gets reports, and it records none below feature
    /// level 16.
    pub(crate) async fn with_reports(mut self, node: &dyn Member, control: &Control) -> Self {
        let disks = &node.cluster_disk_space();
        let ask = |id| async move {
            (id, fetch_status(control.raft(), id, disks, REPORT_DEADLINE).await.ok())
        };
        for (id, status) in join_all(self.unknown.keys().copied().map(ask)).await {
            if let Some(values) = status.and_then(|status| status.settings) {
                self.members
                    .extend(self.unknown.remove(&id).map(|file| MemberFile { values, ..file }));
            }
        }
        self
    }

    /// The unknown members that have a vote, or may get one with their site. A node that has never run has neither.
    pub(crate) fn unknown_voters(&self, control: &Control) -> impl Iterator<Item = (u64, &str)> {
        let (list, sites) = (control.raft().members(), control.state().sites());
        let may_lead = move |id: u64| {
            list.members.get(&id).is_some_and(|known| known.voter)
                || sites.as_ref().is_some_and(|sites| sites.is_passive(id))
        };
        self.unknown
            .iter()
            .map(|(id, file)| (*id, &*file.name))
            .filter(move |(id, _)| may_lead(*id))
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

    /// As [`Self::applied_to`], for a job that deletes according to this section; `None` while an unknown file might
    /// keep more.
    ///
    /// # Errors
    /// If one of the limits is ignored, and might have kept more.
    pub(crate) fn for_deletion(
        &self,
        node: &dyn Member,
        control: &Control,
        section: &str,
    ) -> Result<Option<Arc<Config>>, Failure> {
        let config = self.applied_to(node.config());
        let limits = || {
            settings()
                .filter(|one| one.limits_deletion() && one.key.split('.').next() == Some(section))
        };
        if let Some(Setting { key, .. }) =
            limits().find(|one| config.ignored_keys().contains(&one.key))
        {
            let text = format!(
                "nothing is deleted, because this node refuses the cluster's value of {key}; replace it with `conclave cluster config set`"
            );
            return Err(Failure::new(Exit::Configuration, text));
        }
        let is_recorded = control.state().read(|view| view.state.cluster_settings().is_some());
        let is_certain = |limit: &Setting| match limit.scope {
            _ if config.source_of(limit.key) == Source::Stored => true,
            // Once the log records the files, a follower is unknown only until it first runs.
            Scope::Store if !is_recorded => self.unknown.is_empty(),
            Scope::Machine
            | Scope::Node
            | Scope::Cluster
            | Scope::Leader
            | Scope::Store
            | Scope::Fallback => self.unknown_voters(control).next().is_none(),
        };
        let is_certain = limits().all(is_certain);
        Ok(is_certain.then_some(config))
    }
}

/// [`SettingsView::for_deletion`] for a job of the leader.
pub(crate) fn retention_config(
    node: &dyn Member,
    control: &Control,
    section: &str,
) -> Result<Option<Arc<Config>>, Failure> {
    SettingsView::of(node, control).for_deletion(node, control, section)
}
