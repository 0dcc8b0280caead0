//! Explains access: which roles have a privilege on a resource, and by which chain of grants.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};

use crate::model::access_request::TemporaryMembership;
use crate::state::State;
use crate::types::id::{Id, ResourceId, ResourceKind, RoleId};

/// What a grant gives.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GrantKind {
    /// Membership in a role.
    Member,
    /// Ownership of a role, or of the resource.
    Owner,
    /// The privilege on the resource, or on a folder above it.
    Permit,
}

impl GrantKind {
    /// Its name in documents.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Member => "member",
            Self::Owner => "owner",
            Self::Permit => "permit",
        }
    }
}

/// One step from a role towards a resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Grant {
    /// What is granted.
    pub kind: GrantKind,
    /// The role that has the grant.
    pub role: RoleId,
    /// The next role of the chain; in the last step, the resource or a folder above it.
    pub target: Id,
    /// The policy that declares the grant; `None` if it was made through the API.
    pub policy: Option<ResourceId>,
    /// Present if it is a temporary membership.
    pub temporary: Option<Box<TemporaryMembership>>,
}

#[derive(Debug)]
struct Holder {
    /// The first step of a shortest chain.
    grant: Grant,
    chain_length: usize,
    other_grants: usize,
}

/// All roles that have one privilege on one resource.
#[derive(Debug)]
pub struct Access(BTreeMap<RoleId, Holder>);

impl Access {
    /// Searches breadth first from the resource, so the cost grows with the memberships that lead to it.
    pub fn of(state: &State, privilege: &str, resource: &ResourceId) -> Self {
        let record = state.resource(resource);
        if record.is_none() && resource.kind() != ResourceKind::Folder {
            return Self(BTreeMap::new());
        }
        let grant =
            |kind, role, target, policy| (Grant { kind, role, target, policy, temporary: None }, 1);
        let rows =
            state.permissions(resource).into_iter().chain(state.inherited_permissions(resource));
        let mut pending: VecDeque<(Grant, usize)> = rows
            .filter(|(key, _)| key.privilege == privilege)
            .map(|(key, row)| grant(GrantKind::Permit, key.role, key.resource, row.policy))
            .collect();
        pending.extend(record.map(|one| {
            grant(GrantKind::Owner, one.owner.clone(), resource.clone(), one.policy.clone())
        }));
        let mut holders = BTreeMap::<RoleId, Holder>::new();
        while let Some((grant, chain_length)) = pending.pop_front() {
            match holders.entry(grant.role.clone()) {
                Entry::Occupied(known) => known.into_mut().other_grants += 1,
                Entry::Vacant(place) => {
                    pending.extend(state.members(&grant.role).into_iter().map(|(key, row)| {
                        let kind = if key.ownership { GrantKind::Owner } else { GrantKind::Member };
                        let next = Grant {
                            kind,
                            role: key.member,
                            target: key.role,
                            policy: row.policy,
                            temporary: None,
                        };
                        (next, chain_length + 1)
                    }));
                    let temporary = state.temporary_memberships(&grant.role).into_iter();
                    pending.extend(temporary.filter(|(key, _)| key.group == grant.role).map(
                        |(key, row)| {
                            let (kind, temporary) =
                                (GrantKind::Member, Some(Box::new(row.clone())));
                            (
                                Grant {
                                    kind,
                                    role: key.member,
                                    target: key.group,
                                    policy: None,
                                    temporary,
                                },
                                chain_length + 1,
                            )
                        },
                    ));
                    place.insert(Holder { grant, chain_length, other_grants: 0 });
                }
            }
        }
        Self(holders)
    }

    /// The roles, sorted.
    pub fn roles(&self) -> impl ExactSizeIterator<Item = &RoleId> {
        self.0.keys()
    }

    /// A shortest chain from a role to the resource; empty if it has no access.
    pub fn chain(&self, role: &RoleId) -> impl Iterator<Item = &Grant> {
        self.holders_from(role).map(|holder| &holder.grant)
    }

    /// Whether another chain gives the role the same, so that revoking one grant may not end its access.
    pub fn has_other_chains(&self, role: &RoleId) -> bool {
        self.holders_from(role).any(|holder| holder.other_grants > 0)
    }

    fn holders_from(&self, role: &RoleId) -> impl Iterator<Item = &Holder> {
        // The resource may be a role that has access itself, so the length says where the chain ends.
        std::iter::successors(self.0.get(role), |holder| {
            self.0.get(&holder.grant.target).filter(|_| holder.chain_length > 1)
        })
    }
}
