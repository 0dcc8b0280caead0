//! The writes for the cluster's settings and the addresses of its members.

use crate::cluster_types::{ClusterEvent, ClusterSettings};
use crate::effect::Row;
use crate::records::ClusterMember;
use crate::state::State;

pub(super) fn row_after(state: &State, event: &ClusterEvent) -> Option<Row> {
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

/// The settings without the files of former members, if there are any settings.
pub(super) fn without_files(state: &State, is_former: impl Fn(u64) -> bool) -> Option<Row> {
    let mut settings = ClusterSettings::clone(state.cluster_settings()?);
    settings.files.retain(|node, _| !is_former(*node));
    Some(Row::ClusterSettings(Box::new(settings)))
}
