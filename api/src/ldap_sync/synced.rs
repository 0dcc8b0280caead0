//! The users and groups that a profile has imported.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use conclave_domain::model::annotation;
use conclave_domain::model::records::allows_no_address;
use conclave_domain::rules::mfa;
use conclave_domain::state::State;
use conclave_domain::types::id::{AccountName, Id, IdError, ResourceId, ResourceKind};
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
    pub(super) safeguard: Option<Safeguard>,
}

impl SyncedRecord {
    /// What its entry is looked up by: the stable ID, or else the name.
    pub(super) fn lookup_key(&self, name: &str) -> (ResourceKind, String) {
        let key = if let Binding::Id(id) = &self.binding { id.as_str() } else { name };
        (self.id.kind(), key.to_owned())
    }
}

/// A restriction that an administrator has put on a record, and that a new record would not have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Safeguard {
    /// The user is disabled or offboarded.
    Disabled,
    /// The members of the group need a second factor.
    SecondFactor,
}

pub(super) fn synced_records(state: &State, profile: &SyncProfile) -> SyncedRecords {
    let branch = PolicyBranch(&profile.branch);
    let account = profile.branch.account();
    let need_factor = groups_that_require_mfa(state, account);
    let declared = state.declared_by(&profile.branch).roles;
    let roles =
        declared.iter().filter(|id| matches!(id.kind(), ResourceKind::User | ResourceKind::Group));
    let records = roles.filter_map(|id| {
        let text = |name| annotation_text(state, id, name);
        if text(annotation::SYNC_PROFILE) != Some(&profile.name) {
            return None;
        }
        let record = SyncedRecord {
            // Any load that declares the user lifts the restriction.
            disabled: text(annotation::SYNC_DISABLED) == Some("true")
                && state.credential(id).is_none_or(|one| allows_no_address(&one.restricted_to)),
            binding: Binding::of(state, id),
            dn: text(annotation::SYNC_UPSTREAM_DN).unwrap_or_default().to_owned(),
            renamed_to: text(annotation::SYNC_UPSTREAM_NAME).map(str::to_owned),
            is_protected: profile.removal != RemovalPolicy::Delete
                && !state.owned_resources(id).is_empty(),
            safeguard: if state.credential(id).is_some_and(|credential| credential.disabled) {
                Some(Safeguard::Disabled)
            } else {
                need_factor.contains(id).then_some(Safeguard::SecondFactor)
            },
            id: id.clone(),
        };
        Some(((record.id.kind(), branch.name(&record.id)?), record))
    });
    records.collect()
}

/// The groups in [`mfa::REQUIRED_GROUP`], directly or through other roles. Ownership does not count.
pub(super) fn groups_that_require_mfa(state: &State, account: &AccountName) -> HashSet<ResourceId> {
    let mut pending: Vec<ResourceId> = mfa::required_group(state, account).into_iter().collect();
    let mut found = HashSet::<ResourceId>::new();
    while let Some(role) = pending.pop() {
        for (key, _) in state.members(&role) {
            if !key.ownership && found.insert(key.member.clone()) {
                pending.push(key.member);
            }
        }
    }
    found.retain(|role| role.kind() == ResourceKind::Group);
    found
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
