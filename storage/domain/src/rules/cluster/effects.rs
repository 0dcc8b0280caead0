//! The writes for the cluster's members and settings.

use crate::model::cluster::{ClusterEvent, ClusterSettings};
use crate::model::cluster_ca::FOLLOWER_PREFIX;
use crate::model::effect::{Effect, Row, RowKey};
use crate::model::feature_level;
use crate::model::records::{ClusterMember, Digest, JoinToken};
use crate::rules::login_revocation::{ENABLED_SETTING, enabled_by_files};
use crate::rules::lost_bindings;
use crate::rules::writer::EffectWriter;
use crate::state::State;

/// Stands for the members of the cluster that this one was restored from. No member has this ID.
const FORMER_MEMBERS: u64 = 0;

impl EffectWriter<'_> {
    pub(crate) fn level_raised(&mut self, level: u32) {
        self.put(Row::Level(level));
        if level >= feature_level::SECRET_IDS_END_WITH_HOST {
            self.delete_orphaned_secret_ids();
        }
    }

    pub(crate) fn join_token_issued(&mut self, digest: Digest, token: &JoinToken) {
        self.put(Row::JoinToken(digest, token.clone()));
    }

    pub(crate) fn member_admitted(
        &mut self,
        node: u64,
        member: &ClusterMember,
        token: Option<&Digest>,
    ) {
        if let Some(digest) = token {
            self.delete(RowKey::JoinToken(*digest));
        }
        self.put(Row::Member(node, member.clone()));
    }

    pub(crate) fn member_removed(&mut self, node: u64) {
        self.delete(RowKey::Member(node));
        self.extend(without_file(self.state, node).map(Effect::put));
    }

    /// Follower certificates are removed, too: they are issued again when followers join with new
    /// seeds.
    pub(crate) fn cluster_refounded(&mut self, node: u64, member: &ClusterMember) {
        let state = self.state;
        let others = state.cluster_members().keys().filter(|other| **other != node);
        let tokens = state.join_tokens().map(|(digest, _)| RowKey::JoinToken(*digest));
        let of_followers = state
            .certificates()
            .filter(|(key, _)| key.name.starts_with(FOLLOWER_PREFIX))
            .map(|(key, _)| RowKey::Certificate(key.clone()));
        let removed = others.map(|other| RowKey::Member(*other)).chain(tokens).chain(of_followers);
        self.effects
            .extend(removed.chain(state.sites().map(|_| RowKey::Sites)).map(Effect::Delete));
        self.extend(refounded(state).map(Effect::put));
        self.extend(lost_bindings::holds(state, |_| true));
        self.put(Row::Member(node, member.clone()));
    }

    pub(crate) fn cluster_changed(&mut self, event: &ClusterEvent) {
        self.effects.extend(row_after(self.state, event).map(Effect::put));
    }
}

fn row_after(state: &State, event: &ClusterEvent) -> Option<Row> {
    let mut settings = state.cluster_settings().map_or_default(|row| ClusterSettings::clone(row));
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
fn without_file(state: &State, node: u64) -> Option<Row> {
    let mut settings = ClusterSettings::clone(state.cluster_settings()?);
    settings.files.remove(&node);
    Some(Row::ClusterSettings(Box::new(settings)))
}

/// The settings of a cluster that is founded anew. The authenticators that the files have enabled stay on record until
/// the first new file, which ends the logins through those that it omits.
fn refounded(state: &State) -> Option<Row> {
    let earlier = state.cluster_settings()?;
    let mut settings = ClusterSettings { stored: earlier.stored.clone(), ..Default::default() };
    let enabled = enabled_by_files(earlier);
    if state.feature_level() >= feature_level::LOGIN_EPOCHS && !enabled.is_empty() {
        let names = serde_json::Value::from_iter(enabled).to_string();
        settings.files.insert(FORMER_MEMBERS, [(ENABLED_SETTING.to_owned(), names)].into());
    }
    Some(Row::ClusterSettings(Box::new(settings)))
}
