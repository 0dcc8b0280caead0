//! The cluster's settings and the addresses of its members, and the commands that change them. The domain does not
//! validate a setting: a node does that before it proposes the value.
//!
//! These types are stored as they are, so variants are only ever appended.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::types::id::RoleId;

/// Values as JSON, by their dotted keys.
pub type SettingValues = BTreeMap<String, String>;

/// The settings that must agree between members.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterSettings {
    /// What operators have stored. It overrides every member's file.
    pub stored: SettingValues,
    /// What each member's file or environment sets, so that a leader also knows it of a member that is down.
    pub files: BTreeMap<u64, SettingValues>,
}

/// A change of the settings, or of a member's addresses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClusterCommand {
    /// Stores values, and removes those that are `None`.
    ChangeSettings {
        /// By key.
        changes: BTreeMap<String, Option<String>>,
        /// The role that has asked for it over HTTPS.
        by: Option<RoleId>,
    },
    /// Records what the files of these members set.
    RecordFiles(BTreeMap<u64, SettingValues>),
    /// Changes the addresses of a member.
    MoveMember {
        /// Its ID.
        node: u64,
        /// Its address for other nodes.
        peer_address: String,
        /// The URL of its API.
        api_url: String,
    },
}

/// What a [`ClusterCommand`] has changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the fields are those of the commands")]
pub enum ClusterEvent {
    /// A value was stored or removed.
    SettingChanged { key: String, from: Option<String>, to: Option<String>, by: Option<RoleId> },
    /// A member's file has other values than before.
    FileRecorded { node: u64, values: SettingValues },
    /// A member has other addresses than before.
    MemberMoved { node: u64, name: String, peer_address: String, api_url: String },
}
