//! The writes for the cluster's settings and the addresses of its members.

use crate::model::cluster::{ClusterEvent, ClusterSettings};
use crate::model::effect::Row;
use crate::model::feature_level;
use crate::model::records::ClusterMember;
use crate::rules::login_revocation::{ENABLED_SETTING, enabled_by_files};
use crate::state::State;

/// Stands for the members of the cluster that this one was restored from. No member has this ID.
const FORMER_MEMBERS: u64 = 0;

pub(crate) fn row_after(state: &State, event: &ClusterEvent) -> Option<Row> {
    let mut settings =
        state.cluster_settings().map(|row| ClusterSettings::clone(row)).unwrap_or_default();
    match event {
        ClusterEvent::SettingChanged { key, to: Some(value), .. } => {
            settings.stored.insert(key.clone(), value.clone());
        }
        ClusterEvent::SettingChanged { key, to: None, .. } => {
            settings.stored.remove(key);
        }
        ClusterEvent::FileRecorded { node, values } => {
            settings.files.remove(&FORMER_MEMBERS);
            settings.files.insert(*node, values.clone());
        }
        ClusterEvent::MemberMoved { node, peer_address, api_url, .. } => {
            let (peer_address, api_url) = (peer_address.clone(), api_url.clone());
            let member = state.cluster_members().get(node)?.clone();
            return Some(Row::Member(*node, ClusterMember { peer_address, api_url, ..member }));
        }
    }
    Some(Row::ClusterSettings(Box::new(settings)))
}

/// The settings without the file of a removed member, if there are any settings.
pub(crate) fn without_file(state: &State, node: u64) -> Option<Row> {
    let mut settings = ClusterSettings::clone(state.cluster_settings()?);
    settings.files.remove(&node);
    Some(Row::ClusterSettings(Box::new(settings)))
}

/// The settings of a cluster that is founded anew. The authenticators that the files have enabled stay on record until
/// the first new file, which ends the logins through those that it omits.
pub(crate) fn refounded(state: &State) -> Option<Row> {
    let earlier = state.cluster_settings()?;
    let mut settings = ClusterSettings { stored: earlier.stored.clone(), ..Default::default() };
    let enabled = enabled_by_files(earlier);
    if state.feature_level() >= feature_level::LOGIN_EPOCHS && !enabled.is_empty() {
        let names = serde_json::Value::from_iter(enabled).to_string();
        settings.files.insert(FORMER_MEMBERS, [(ENABLED_SETTING.to_owned(), names)].into());
    }
    Some(Row::ClusterSettings(Box::new(settings)))
}
