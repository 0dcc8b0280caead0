//! What an edge needs to know about its cluster. It travels and is stored as an annotation of the edge's own host, so it
//! changes together with the part.

use conclave_domain::model::effect::Row;
use conclave_domain::model::records::Annotation;
use conclave_domain::rules::vault_upgrade::{RENEWAL_NEEDS_LEASE, is_preserved};
use conclave_domain::state::State;
use conclave_domain::types::id::RoleId;
use serde::{Deserialize, Serialize};

use crate::edge_hub::port::ClusterFacts;
use crate::settings::Settings;

/// The row exists only in the copy of an edge, so policy cannot set it.
const ROW_NAME: &str = "conjur/edge-profile";

/// It is stored as JSON, so only add fields.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct Profile {
    /// The cluster.
    pub cluster: ClusterFacts,
    /// The ID of the account's token-signing key. When it changes, the edge replaces its own.
    pub token_key_id: String,
    /// Whether the part has too many rows, so that the edge has received none of them.
    pub is_too_large: bool,
    host_token_seconds: u32,
    vault_token_seconds: u32,
    vault_host_token_seconds_max: u32,
    vault_renewal_needs_lease: bool,
    jwt_missing_issuer_ignored: bool,
    dynamic_secrets_enabled: bool,
}

impl Profile {
    /// The profile that a member sends.
    pub fn new(state: &State, edge: &RoleId, settings: &Settings, cluster: ClusterFacts) -> Self {
        let account = state.account(edge.account());
        Self {
            cluster,
            token_key_id: account.map_or_default(|account| account.signing_key.id.clone()),
            is_too_large: false,
            host_token_seconds: settings.host_token_seconds,
            vault_token_seconds: settings.vault_token_seconds,
            vault_host_token_seconds_max: settings.vault_host_token_seconds_max,
            vault_renewal_needs_lease: settings.vault_renewal_needs_lease
                || is_preserved(state, RENEWAL_NEEDS_LEASE),
            jwt_missing_issuer_ignored: settings.jwt_missing_issuer_ignored,
            dynamic_secrets_enabled: settings.dynamic_secrets_enabled,
        }
    }

    /// The profile in the state of an edge; `None` if it has no copy.
    pub fn stored(state: &State, edge: &RoleId) -> Option<Self> {
        serde_json::from_str(&state.annotation(edge, ROW_NAME)?.value).ok()
    }

    pub(super) fn of_row(row: &Row) -> Option<Self> {
        let Row::Annotation(_, name, annotation) = row else { return None };
        (name == ROW_NAME).then(|| serde_json::from_str(&annotation.value).ok())?
    }

    pub(super) fn to_row(&self, edge: &RoleId) -> Row {
        let value = serde_json::to_string(self).unwrap_or_default();
        Row::Annotation(edge.clone(), ROW_NAME.to_owned(), Annotation { value, policy: None })
    }

    /// The settings of an edge, with those that must be the cluster's.
    pub fn applied_to(&self, own: Settings) -> Settings {
        Settings {
            host_token_seconds: self.host_token_seconds,
            vault_token_seconds: self.vault_token_seconds,
            vault_host_token_seconds_max: self.vault_host_token_seconds_max,
            vault_renewal_needs_lease: self.vault_renewal_needs_lease,
            jwt_missing_issuer_ignored: self.jwt_missing_issuer_ignored,
            dynamic_secrets_enabled: self.dynamic_secrets_enabled,
            ..own
        }
    }
}
