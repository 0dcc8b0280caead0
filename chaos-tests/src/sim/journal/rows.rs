//! The policy, credentials and values of one account as a plain map, with naive permission checks.
#![expect(clippy::wildcard_enum_match_arm, reason = "the model ignores most kinds of rows")]

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::rc::Rc;

use conclave_domain::model::effect::{Row, RowKey};
use conclave_domain::model::records::{MembershipKey, Resource};
use conclave_domain::types::id::{Id, ResourceId, RoleId};
use conclave_domain::types::time::Timestamp;

/// A ciphertext. Each one is unique and also serves as its own fingerprint, so the row of a version identifies it.
pub(super) type Value = [u8; 16];
/// The first byte of every value, which speeds up the search of a disk.
pub(super) const VALUE_MARK: u8 = 0xd7;

/// A row before and after a change.
pub(super) type Difference<'a> = [Option<&'a Row>; 2];

/// The rows that an undo must restore.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Rows(BTreeMap<RowKey, Rc<Row>>);

impl Rows {
    pub(super) fn get(&self, key: &RowKey) -> Option<&Row> {
        self.0.get(key).map(Rc::as_ref)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Row> {
        self.0.values().map(Rc::as_ref)
    }

    pub(super) fn insert(&mut self, row: Row) {
        if ids(&row).is_some() {
            self.0.insert(row.key(), Rc::new(row));
        }
    }

    pub(super) fn remove(&mut self, key: &RowKey) {
        self.0.remove(key);
    }

    pub(super) fn resource(&self, id: &ResourceId) -> Option<&Row> {
        self.get(&RowKey::Resource(id.clone()))
    }

    pub(super) fn record(&self, id: &ResourceId) -> Option<&Resource> {
        if let Row::Resource(_, record) = self.resource(id)? { Some(record) } else { None }
    }

    pub(super) fn differing_keys<'a>(&'a self, other: &'a Self) -> BTreeSet<&'a RowKey> {
        let changed = self.0.iter().filter(|(key, row)| other.0.get(key) != Some(row));
        let added = other.0.keys().filter(|key| !self.0.contains_key(key));
        changed.map(|(key, _)| key).chain(added).collect()
    }

    pub(super) fn versions(&self, id: &ResourceId) -> Vec<&Row> {
        self.iter().filter(|row| matches!(row, Row::SecretVersion(of, ..) if of == id)).collect()
    }

    pub(super) fn values(&self) -> impl Iterator<Item = (Value, &ResourceId)> {
        self.iter().filter_map(|row| match row {
            Row::SecretVersion(id, _, version) => Some((version.fingerprint.0, id)),
            _ => None,
        })
    }

    /// Removes the values of a variable that has neither changed nor been written between two states.
    pub(super) fn remove_unchanged_values(&mut self, id: &ResourceId, then: &Self, now: &Self) {
        let (earlier, present) = (then.versions(id), now.versions(id));
        if now.resource(id) == then.resource(id) && present.iter().all(|row| earlier.contains(row))
        {
            for row in present {
                self.remove(&row.key());
            }
        }
    }

    /// Gives an empty variable its earlier values. The error describes a conflict.
    pub(super) fn restore_values(&mut self, id: &ResourceId, before: &Self) -> Result<(), String> {
        let deleted = before.versions(id);
        if deleted.is_empty() || !self.versions(id).is_empty() {
            return Ok(());
        }
        let is_permit = |row: &Row| matches!(row, Row::Permission(key, _) if key.resource == *id);
        if self.iter().any(|row| is_permit(row) && before.get(&row.key()).is_none()) {
            return Err(format!("{id} has more permissions than when its values were deleted"));
        }
        for row in deleted {
            self.insert(row.clone());
        }
        Ok(())
    }

    pub(super) fn check_references(&self) -> Result<(), String> {
        match self.iter().flat_map(references).find(|id| self.resource(id).is_none()) {
            Some(id) => Err(format!("a row refers to {id}, which does not exist")),
            None => Ok(()),
        }
    }

    /// The differences in policy that users see.
    pub(super) fn differences<'a>(&'a self, after: &'a Self) -> Vec<Difference<'a>> {
        let is_shown = |[old, new]: &Difference<'_>| match (old.or(*new), new) {
            (Some(Row::Credential(_, first)), Some(Row::Credential(_, last))) => {
                first.restricted_to != last.restricted_to
            }
            (Some(Row::Role(..) | Row::Credential(..) | Row::SecretVersion(..)), _) => false,
            (Some(Row::Membership(key, _)), _) => !key.ownership,
            _ => old.map(undated) != new.map(undated),
        };
        self.differing_keys(after)
            .into_iter()
            .map(|key| [self.get(key), after.get(key)])
            .filter(is_shown)
            .collect()
    }

    pub(super) fn permitted(&self, privilege: &str, id: &ResourceId) -> BTreeSet<&RoleId> {
        let direct = self.iter().filter_map(|row| match row {
            Row::Resource(of, resource) if of == id => Some(&resource.owner),
            Row::Permission(key, _) if key.resource == *id && key.privilege == privilege => {
                Some(&key.role)
            }
            _ => None,
        });
        self.reachable(direct.collect(), |key| (&key.role, &key.member))
    }

    pub(super) fn held_by<'a>(&'a self, role: &'a RoleId) -> BTreeSet<&'a RoleId> {
        self.reachable(vec![role], |key| (&key.member, &key.role))
    }

    pub(super) fn visible_to(&self, roles: &BTreeSet<&RoleId>) -> BTreeSet<&ResourceId> {
        let grants =
            self.iter().filter(|row| matches!(row, Row::Resource(..) | Row::Permission(..)));
        grants
            .filter_map(ids)
            .filter_map(|(id, role)| roles.contains(role?).then_some(id))
            .collect()
    }

    /// Follows memberships from these roles, in the direction that `edge` gives them.
    fn reachable<'a>(
        &'a self,
        mut pending: Vec<&'a RoleId>,
        edge: fn(&MembershipKey) -> (&RoleId, &RoleId),
    ) -> BTreeSet<&'a RoleId> {
        let to_edge =
            |row: &'a Row| if let Row::Membership(key, _) = row { Some(edge(key)) } else { None };
        let edges: Vec<_> = self.iter().filter_map(to_edge).collect();
        let mut found = BTreeSet::new();
        while let Some(role) = pending.pop() {
            if found.insert(role) {
                pending.extend(edges.iter().filter(|(from, _)| *from == role).map(|(_, to)| *to));
            }
        }
        found
    }
}

/// The resource that a row belongs to and the role that it refers to; `None` for rows that are not modeled.
pub(super) fn ids(row: &Row) -> Option<(&Id, Option<&RoleId>)> {
    Some(match row {
        Row::Role(id, _)
        | Row::Annotation(id, ..)
        | Row::Credential(id, _)
        | Row::SecretVersion(id, ..) => (id, None),
        Row::Resource(id, resource) => (id, Some(&resource.owner)),
        Row::Membership(key, _) => (&key.role, Some(&key.member)),
        Row::Permission(key, _) => (&key.resource, Some(&key.role)),
        _ => return None,
    })
}

pub(super) fn declaring_policy(row: &Row) -> Option<&ResourceId> {
    match row {
        Row::Resource(_, resource) => resource.policy.as_ref(),
        Row::Membership(_, membership) => membership.policy.as_ref(),
        Row::Permission(_, permission) => permission.policy.as_ref(),
        Row::Annotation(.., annotation) => annotation.policy.as_ref(),
        _ => None,
    }
}

/// The records without which a row cannot exist.
pub(super) fn references(row: &Row) -> impl Iterator<Item = &Id> {
    let (id, role) = ids(row).unzip();
    [id, role.flatten(), declaring_policy(row)].into_iter().flatten()
}

/// A row without its creation time, which changes when the same record is declared again.
pub(super) fn undated(row: &Row) -> Row {
    let mut row = row.clone();
    match &mut row {
        Row::Role(_, role) => role.created_at = Timestamp(0),
        Row::Resource(_, resource) => resource.created_at = Timestamp(0),
        _ => {}
    }
    row
}

/// Describes how two sets differ, if they do.
pub(super) fn mismatch<T: Ord + Debug>(
    expected: &BTreeSet<T>,
    actual: &BTreeSet<T>,
) -> Option<String> {
    (expected != actual).then(|| {
        let missing: Vec<_> = expected.difference(actual).take(3).collect();
        let unexpected: Vec<_> = actual.difference(expected).take(3).collect();
        format!("missing {missing:?}, unexpected {unexpected:?}")
    })
}
