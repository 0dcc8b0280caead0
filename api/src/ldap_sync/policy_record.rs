//! What policy must say about one imported user or group. Pure.

use std::collections::{BTreeMap, BTreeSet};

use conclave_domain::model::annotation;
use conclave_domain::model::records::NO_ADDRESS;
use conclave_domain::state::State;
use conclave_domain::types::id::{ResourceId, ResourceKind};
use ipnet::IpNet;

use crate::ldap_sync::directory_snapshot::DirectoryRecord;
use crate::ldap_sync::profile::SyncProfile;
use crate::ldap_sync::ssh_keys;
use crate::ldap_sync::synced::annotation_text;

const ANY_ADDRESS: &str = "any";

/// A record as the policy text must state it.
pub(super) struct PolicyRecord {
    pub(super) number: Option<(&'static str, u64)>,
    pub(super) annotations: BTreeMap<String, String>,
    pub(super) restricted_to: Vec<String>,
    /// SSH keys by name, if they are synchronized.
    pub(super) ssh_keys: Option<BTreeMap<String, String>>,
}

impl PolicyRecord {
    /// An existing record of which only these annotations change.
    pub(super) fn annotated(
        state: &State,
        id: &ResourceId,
        annotations: BTreeMap<String, String>,
    ) -> Self {
        Self { number: None, annotations, restricted_to: restrictions(state, id), ssh_keys: None }
    }

    /// Keeps a user from logging in, and saves the address restrictions for the user's return.
    pub(super) fn disable(&mut self) {
        let before = std::mem::replace(&mut self.restricted_to, vec![NO_ADDRESS.to_owned()]);
        let before = if before.is_empty() { ANY_ADDRESS.to_owned() } else { before.join(" ") };
        self.annotations.insert(annotation::SYNC_RESTRICTED_TO.to_owned(), before);
        self.annotations.insert(annotation::SYNC_DISABLED.to_owned(), "true".to_owned());
    }
}

/// The names of a user's SSH keys that came from the profile's directory.
pub(super) fn synced_ssh_keys(
    state: &State,
    profile: &SyncProfile,
    id: &ResourceId,
) -> BTreeSet<String> {
    let mut keys = declared_ssh_keys(state, profile, id);
    keys.retain(|name| ssh_keys::is_from_directory(name));
    keys
}

/// The names of a user's SSH keys that the profile's branch declares.
pub(super) fn declared_ssh_keys(
    state: &State,
    profile: &SyncProfile,
    id: &ResourceId,
) -> BTreeSet<String> {
    let prefix = format!("{}/{}/", id.kind(), id.identifier());
    let below = state.resources_with_prefix(id.account(), &prefix).filter_map(|(key, record)| {
        let is_ours = key.kind() == ResourceKind::PublicKey
            && record.policy.as_ref() == Some(&profile.branch);
        let name = key.identifier().strip_prefix(&prefix)?;
        is_ours.then(|| name.to_owned())
    });
    below.collect()
}

pub(super) fn desired_record(
    state: &State,
    profile: &SyncProfile,
    (id, name): (&ResourceId, &str),
    record: &DirectoryRecord,
) -> PolicyRecord {
    let mut annotations = record.annotations.clone();
    for (name, value) in [
        (annotation::SYNC_PROFILE, profile.name.clone()),
        (annotation::SYNC_SOURCE, profile.source()),
        (annotation::SYNC_UPSTREAM_DN, record.dn.clone()),
    ] {
        annotations.insert(name.to_owned(), value);
    }
    annotations
        .extend(record.stable_id.clone().map(|id| (annotation::SYNC_UPSTREAM_ID.to_owned(), id)));
    // An update cannot remove the annotation once the entry has its first name again.
    if record.name != name || state.annotation(id, annotation::SYNC_UPSTREAM_NAME).is_some() {
        annotations.insert(annotation::SYNC_UPSTREAM_NAME.to_owned(), record.name.clone());
    }
    let restricted_to = if annotation_text(state, id, annotation::SYNC_DISABLED) == Some("true") {
        annotations.insert(annotation::SYNC_DISABLED.to_owned(), "false".to_owned());
        let before = annotation_text(state, id, annotation::SYNC_RESTRICTED_TO)
            .unwrap_or(ANY_ADDRESS)
            .split(' ');
        before.filter(|text| text.parse::<IpNet>().is_ok()).map(str::to_owned).collect()
    } else {
        restrictions(state, id)
    };
    let name = if id.kind() == ResourceKind::User { "uidnumber" } else { "gidnumber" };
    let number = record.number.map(|number| (name, number));
    let mut stated =
        PolicyRecord { number, annotations, restricted_to, ssh_keys: record.ssh_keys.clone() };
    if record.inactivity.is_some() {
        stated.disable();
    }
    stated
}

/// The current address restrictions of a user. A policy load without them would lift them.
fn restrictions(state: &State, id: &ResourceId) -> Vec<String> {
    let restricted = state.credential(id).map(|one| &one.restricted_to);
    restricted.into_iter().flatten().map(ToString::to_string).collect()
}

/// Whether a record already is as it must be.
pub(super) fn is_up_to_date(
    state: &State,
    profile: &SyncProfile,
    id: &ResourceId,
    stated: &PolicyRecord,
) -> bool {
    let number = stated.number.is_none_or(|(name, number)| {
        annotation_text(state, id, &format!("conjur/{name}")) == Some(number.to_string().as_str())
    });
    // A key's name contains its digest.
    let keys = stated.ssh_keys.as_ref().is_none_or(|keys| {
        let there = synced_ssh_keys(state, profile, id);
        keys.keys().all(|name| there.contains(name))
    });
    let is_said =
        |(name, value): (&String, &String)| annotation_text(state, id, name) == Some(value);
    let is_restricted =
        stated.restricted_to != [NO_ADDRESS] || restrictions(state, id) == [NO_ADDRESS];
    number && keys && is_restricted && stated.annotations.iter().all(is_said)
}
