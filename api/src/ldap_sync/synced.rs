//! The users and groups that a profile has imported.

use std::collections::{BTreeMap, BTreeSet};

use conclave_domain::model::annotation;
use conclave_domain::state::State;
use conclave_domain::types::id::{Id, IdError, ResourceId, ResourceKind};
use conclave_outbound::ldap::binding::Binding;

use crate::ldap_sync::profile::{RemovalPolicy, SyncProfile};

/// A user or a group by its id within the branch.
pub(super) type MemberId = (ResourceKind, String);
pub(super) type SyncedRecords = BTreeMap<MemberId, SyncedRecord>;

/// Converts ids of the directory to ids in the policy that a profile writes to, and back.
pub(super) struct PolicyBranch<'a>(pub(super) &'a ResourceId);

impl PolicyBranch<'_> {
    pub(super) fn id(&self, kind: ResourceKind, id: &str) -> Result<ResourceId, IdError> {
        let identifier = match (self.0.identifier(), kind) {
            ("root", _) => id.to_owned(),
            (branch, ResourceKind::User) => format!("{id}@{}", branch.replace('/', "-")),
            (branch, _) => format!("{branch}/{id}"),
        };
        Id::new(self.0.account().clone(), kind, &identifier)
    }

    /// The directory's id for a policy id; `None` if that is outside the branch.
    pub(super) fn name(&self, id: &ResourceId) -> Option<String> {
        let branch = self.0.identifier();
        let name = if branch == "root" {
            Some(id.identifier())
        } else if id.kind() == ResourceKind::User {
            id.identifier().strip_suffix(&format!("@{}", branch.replace('/', "-")))
        } else {
            id.identifier().strip_prefix(&format!("{branch}/"))
        };
        name.map(str::to_owned)
    }
}

/// An existing record that this profile created.
pub(super) struct SyncedRecord {
    pub(super) id: ResourceId,
    pub(super) disabled: bool,
    pub(super) binding: Binding,
    pub(super) dn: String,
    pub(super) renamed_to: Option<String>,
    /// Whether its deletion would also delete resources, which the profile has not been told to do.
    pub(super) is_protected: bool,
}

pub(super) fn synced_records(state: &State, profile: &SyncProfile) -> SyncedRecords {
    let branch = PolicyBranch(&profile.branch);
    let declared = state.declared_by(&profile.branch).resources.into_iter();
    let records = declared.filter_map(|id| {
        let text = |name| annotation_text(state, &id, name);
        if !matches!(id.kind(), ResourceKind::User | ResourceKind::Group)
            || text(annotation::SYNC_PROFILE) != Some(&profile.name)
        {
            return None;
        }
        let record = SyncedRecord {
            disabled: text(annotation::SYNC_DISABLED) == Some("true"),
            binding: Binding::of(state, &id),
            dn: text(annotation::SYNC_UPSTREAM_DN).unwrap_or_default().to_owned(),
            renamed_to: text(annotation::SYNC_UPSTREAM_NAME).map(str::to_owned),
            is_protected: profile.removal != RemovalPolicy::Delete
                && !state.owned_resources(&id).is_empty(),
            id,
        };
        Some(((record.id.kind(), branch.name(&record.id)?), record))
    });
    records.collect()
}

/// The attributes by which records are bound, which the profile may no longer name.
pub(super) fn bound_attributes(known: &SyncedRecords) -> BTreeSet<&str> {
    known.values().filter_map(|record| record.binding.attribute()).collect()
}

pub(super) fn annotation_text<'a>(
    state: &'a State,
    id: &ResourceId,
    name: &str,
) -> Option<&'a str> {
    state.annotation(id, name).map(|annotation| annotation.value.as_str())
}
