//! Copies who may do what, without the names of the roles in between.
//!
//! Every permit goes to the pseudonym of its role, and a host is a direct member of the pseudonym of each role that it
//! holds. The rows therefore grow with the sum of hosts and permits, not with their product.

use std::collections::{BTreeMap, BTreeSet};

use crate::access::rbac::held_roles;
use crate::model::access_request::{RequestNumber, TemporaryKey, TemporaryMembership};
use crate::model::effect::Row;
use crate::model::records::{Membership, MembershipKey, Permission, PermissionKey, Resource, Role};
use crate::state::State;
use crate::types::digest::hex;
use crate::types::id::{AccountName, ResourceId, ResourceKind, RoleId};
use crate::types::time::Timestamp;

pub(super) struct Roles<'a> {
    state: &'a State,
    pseudonym: &'a dyn Fn(&RoleId) -> [u8; 16],
    /// Owns the resources whose owner no host holds.
    nobody: RoleId,
    /// For each role that a subject holds, those subjects as the edge knows them.
    holders: BTreeMap<RoleId, Vec<RoleId>>,
    /// The pseudonyms that rows refer to.
    used: BTreeMap<RoleId, RoleId>,
    rows: Vec<Row>,
}

impl<'a> Roles<'a> {
    /// `lasting` is the state without temporary memberships. The subjects keep their names.
    pub(super) fn new(
        (state, lasting): (&'a State, &State),
        account: &AccountName,
        subjects: &[&RoleId],
        pseudonym: &'a dyn Fn(&RoleId) -> [u8; 16],
    ) -> Self {
        let nobody = RoleId::well_known(account.clone(), ResourceKind::Group, "conjur/edge/nobody");
        let (holders, used) = Default::default();
        let mut roles = Self { state, pseudonym, nobody, holders, used, rows: Vec::new() };
        let mut pending: Vec<_> = subjects.iter().map(|&one| (one.clone(), one.clone())).collect();
        let mut temporary_groups = BTreeSet::new();
        while let Some((subject, alias)) = pending.pop() {
            for held in held_roles(lasting, &subject) {
                let is_new = !roles.holders.contains_key(&held);
                let temporary =
                    if is_new { state.temporary_memberships(&held) } else { Vec::new() };
                for (key, membership) in temporary.iter().filter(|(key, _)| key.member == held) {
                    let group = roles.add_temporary(key, membership.expires_at);
                    if temporary_groups.insert(key.group.clone()) {
                        pending.push((key.group.clone(), group));
                    }
                }
                roles.holders.entry(held).or_default().push(alias.clone());
            }
        }
        roles
    }

    fn add_temporary(&mut self, key: &TemporaryKey, expires_at: Timestamp) -> RoleId {
        let (group, member) = (self.alias(&key.group), self.alias(&key.member));
        let (request, reason, approvers) = (RequestNumber([0; 6]), String::new(), Vec::new());
        let membership = Box::new(TemporaryMembership { request, expires_at, reason, approvers });
        let key = TemporaryKey { group: group.clone(), member };
        self.rows.push(Row::TemporaryMembership(key, membership));
        group
    }

    fn alias(&mut self, role: &RoleId) -> RoleId {
        let Self { used, pseudonym, nobody, .. } = self;
        let alias = used.entry(role.clone()).or_insert_with(|| {
            let name = format!("conjur/edge/{}", hex(&pseudonym(role)));
            RoleId::new(nobody.account().clone(), ResourceKind::Group, &name)
                .unwrap_or_else(|_| nobody.clone())
        });
        alias.clone()
    }

    /// A resource that the subjects can use as they do in the cluster.
    pub(super) fn add_with_access(&mut self, id: &ResourceId) {
        if let Some(record) = self.state.resource(id) {
            let is_held = self.holders.contains_key(&record.owner);
            let owner = if is_held { self.alias(&record.owner) } else { self.nobody.clone() };
            let record = Resource { owner, created_at: record.created_at, policy: None };
            self.rows.push(Row::Resource(id.clone(), record));
        }
        for (key, _) in self.state.permissions(id) {
            if self.holders.contains_key(&key.role) {
                let role = self.alias(&key.role);
                self.rows.push(permit(&role, &key.privilege, id));
            }
        }
    }

    /// A resource on which nobody has a privilege, and its role if it has one.
    pub(super) fn add_without_access(&mut self, id: &ResourceId) {
        let Some(record) = self.state.resource(id) else { return };
        let (owner, created_at) = (self.nobody.clone(), record.created_at);
        self.rows.push(Row::Resource(id.clone(), Resource { owner, created_at, policy: None }));
        let role = self.state.role(id).map(|role| Role { policy: None, ..role.clone() });
        self.rows.extend(role.map(|role| Row::Role(id.clone(), role)));
    }

    pub(super) fn into_rows(self) -> Vec<Row> {
        let Self { nobody, holders, used, mut rows, .. } = self;
        let (created_at, policy) = (Timestamp(0), None);
        for alias in used.values().chain([&nobody]) {
            rows.push(Row::Role(alias.clone(), Role { created_at, policy: policy.clone() }));
        }
        for (role, alias) in &used {
            for member in holders.get(role).into_iter().flatten().filter(|one| *one != alias) {
                let (role, member) = (alias.clone(), member.clone());
                let key = MembershipKey { role, member, ownership: false };
                rows.push(Row::Membership(key, Membership { admin_option: false, policy: None }));
            }
        }
        rows
    }
}

pub(super) fn permit(role: &RoleId, privilege: &str, resource: &ResourceId) -> Row {
    let (resource, role, privilege) = (resource.clone(), role.clone(), privilege.to_owned());
    Row::Permission(PermissionKey { resource, role, privilege }, Permission { policy: None })
}
