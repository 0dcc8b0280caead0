//! What the model sees of the state.

use std::collections::{BTreeMap, BTreeSet};

use conclave_domain::access::rbac::{holds, is_allowed, root_policy};
use conclave_domain::journal::rows::{grantee, is_grant, subject};
use conclave_domain::model::effect::{Row, RowKey};
use conclave_domain::state::State;
use conclave_domain::types::id::{Id, ResourceKind};
use conclave_domain::types::time::Timestamp;

/// A name with the creation time of its resource.
pub(super) type Incarnation = (Id, Timestamp);
/// A variable and the fingerprint of a value. No value is written twice.
pub(super) type Value = (Id, [u8; 16]);

pub(super) struct Snapshot {
    pub(super) state: State,
    /// Resources and grants.
    pub(super) rows: BTreeMap<RowKey, Row>,
    pub(super) values: BTreeSet<Value>,
}

impl Snapshot {
    pub(super) fn of(state: State) -> Self {
        let (mut rows, mut values) = (BTreeMap::new(), BTreeSet::new());
        for row in state.rows() {
            if let Row::SecretVersion(id, _, version) = &row {
                values.extend(version.has_value().then(|| (id.clone(), version.fingerprint.0)));
            } else if is_grant(&row) || matches!(row, Row::Resource(..)) {
                rows.insert(row.key(), row);
            }
        }
        Self { state, rows, values }
    }

    pub(super) fn incarnation(&self, id: &Id) -> Option<Incarnation> {
        Some((id.clone(), self.state.resource(id)?.created_at))
    }

    /// Who gets access to what by a row. A policy that owns a record stands for its branch, whoever declared it.
    pub(super) fn parties(&self, row: &Row) -> Vec<Incarnation> {
        let role = grantee(row).filter(|role| is_grant(row) || role.kind() != ResourceKind::Policy);
        [subject(row), role].into_iter().flatten().filter_map(|id| self.incarnation(id)).collect()
    }

    /// The policies whose loads can declare, delete and permit a record.
    pub(super) fn policies_above(&self, id: &Id) -> Vec<Incarnation> {
        let whole = (id.kind() == ResourceKind::Folder).then(|| id.identifier());
        let branch = id.identifier().split_once('/').map(|(branch, _)| branch).or(whole);
        let branch =
            branch.map(|name| Id::new(id.account().clone(), ResourceKind::Policy, name).unwrap());
        let policies = branch.into_iter().chain([root_policy(id.account())]);
        policies.filter_map(|policy| self.incarnation(&policy)).collect()
    }

    /// The role that owns a record through its branch.
    pub(super) fn branch_owner(&self, id: &Id) -> Option<Id> {
        let branch = Some(&self.state.resource(id)?.owner)
            .filter(|owner| owner.kind() == ResourceKind::Policy)?;
        Some(self.state.resource(branch)?.owner.clone())
    }

    /// The roles to which a row gives a privilege on a folder above a variable.
    pub(super) fn folder_grantees(&self, privilege: &str, variable: &Id) -> Vec<Incarnation> {
        let roles = self.rows.keys().filter_map(|key| {
            let RowKey::Permission(key) = key else { return None };
            let is_above = key.resource.kind() == ResourceKind::Folder
                && variable.identifier().starts_with(&format!("{}/", key.resource.identifier()));
            (is_above && key.privilege == privilege).then_some(&key.role)
        });
        roles.filter_map(|role| self.incarnation(role)).collect()
    }

    /// Those of them that the actor holds.
    pub(super) fn inherited_by(
        &self,
        actor: &Id,
        privilege: &str,
        variable: &Id,
    ) -> Vec<Incarnation> {
        let mut roles = self.folder_grantees(privilege, variable);
        roles.retain(|(role, _)| holds(&self.state, actor, role));
        roles
    }

    pub(super) fn governs(&self, actor: &Id, policy: &Incarnation) -> bool {
        self.incarnation(&policy.0).as_ref() == Some(policy)
            && is_allowed(&self.state, actor, "update", &policy.0)
    }
}
