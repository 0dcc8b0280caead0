//! Records the cluster settings in the members' files, so that a later leader knows them even of a member that is down,
//! and reports where they disagree.

use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::Failure;
use conclave_control::{Control, Job, Next, Scope, Spec};
use conclave_domain::model::cluster::{ClusterCommand, SettingValues};
use conclave_domain::model::command::Command;
use conclave_domain::model::feature_level;

use crate::running_node::member::Member;
use crate::running_node::settings::SettingsView;

/// Limits what one member can add to the state.
const FILE_BYTES_MAX: usize = 64 << 10;
/// A voter that is silent for less time may just be restarting.
const SILENCE_MAX: Duration = Duration::from_mins(1);
/// Keeps the message short in a cluster with many followers.
const NAMES_MAX: usize = 8;

pub(super) struct MemberFiles(pub(super) Arc<dyn Member>);

impl Job for MemberFiles {
    const SPEC: Spec = Spec::new(
        "member-files",
        Scope::Leader,
        "Run `conclave cluster config show`. Store one value with `conclave cluster config set`, \
         and remove the setting from the files and the environment.",
    )
    .every(Duration::from_secs(1))
    .problem("settings-differ");

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        let mut view = SettingsView::of(&*self.0, control);
        let mut files = std::mem::take(&mut view.unrecorded);
        files.retain(|_, values| size(values) <= FILE_BYTES_MAX);
        let level = control.state().read(|view| view.state.feature_level());
        if level >= feature_level::CLUSTER_SETTINGS && !files.is_empty() {
            control.commit(Command::Cluster(ClusterCommand::RecordFiles(files))).await?;
        }
        let differences = view.drift().into_iter().map(|(setting, members)| {
            let names: Vec<_> = members.into_keys().take(NAMES_MAX).collect();
            let other = if view.stored.contains_key(setting.key) {
                "the stored value"
            } else {
                "each other"
            };
            let variable = setting.variable.map_or_default(|name| format!(" (or {name})"));
            format!(
                "The local values of {}{variable} on {} differ from {other}.",
                setting.key,
                names.join(", ")
            )
        });
        let is_down = |id: u64| {
            self.0
                .member_monitor()
                .member(id)
                .is_some_and(|health| health.silent_for() > SILENCE_MAX)
        };
        let unknown = view.unknown_voters(control).filter(|(id, _)| is_down(*id));
        let unknown = unknown.map(|(_, name)| {
            format!("No expired data is deleted until {name} has reported its settings.")
        });
        let without_store = view.voter_without_store().filter(|_| self.0.config().audit.archive);
        let without_store = without_store.map(|name| {
            format!("audit.archive is true, but {name} has no backup store: set backup.to.")
        });
        let sentences: Vec<String> = differences.chain(unknown).chain(without_store).collect();
        Ok(if sentences.is_empty() { Next::Idle } else { Next::Degraded(sentences.join(" ")) })
    }
}

fn size(values: &SettingValues) -> usize {
    values.iter().map(|(key, value)| key.len() + value.len()).sum()
}
