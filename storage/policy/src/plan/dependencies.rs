//! Reads what the removals of a plan depend on, so that its precondition covers it.
//!
//! The log finds the contents of deleted roles itself. The rest of the plan depends only on whether the rows in the text
//! are among them, and that follows from their owners and declaring policies.

use std::collections::HashSet;

use conclave_domain::model::event::Event;
use conclave_domain::model::precondition::Removals;
use conclave_domain::model::records::{MembershipKey, PermissionKey};
use conclave_domain::rules::kv;
use conclave_domain::state::{KV_ANNOTATION, State};
use conclave_domain::types::id::{Id, ResourceId, ResourceKind};

use crate::resolve::{Deletion, DesiredState};

/// Reads the rows that a load names, and all records whose deletion would remove them. Returns what the log must
/// know to complete the removals.
pub(super) fn read_named(
    state: &State,
    target: &ResourceId,
    desired: &DesiredState,
    changes: &[Event],
) -> Removals {
    let kept_permits = desired.folder_permits.iter().cloned().collect();
    let mut removals = Removals { kept_permits, ..Removals::default() };
    let mut reader = Reader { state, roles: HashSet::new() };
    reader.records([target]);
    for record in &desired.records {
        reader.records([&record.id, &record.owner]);
        reader.records(state.annotations(&record.id).filter_map(|(_, row)| row.policy.as_ref()));
    }
    for grant in &desired.grants {
        reader.membership(&grant.key);
    }
    for permit in &desired.permits {
        reader.permission(&permit.key);
    }
    for deletion in &desired.deletions {
        match deletion {
            Deletion::Record(id) => {
                state.mention(id);
                removals.records.insert(id.clone());
            }
            Deletion::Membership(key) => reader.membership(key),
            Deletion::Permission(key) => reader.permission(key),
        }
    }
    // The log would pass these to a mount that the load has just created.
    let mut mounts = HashSet::new();
    for change in changes {
        if let Event::AnnotationSet { resource, name, .. } = change
            && name == KV_ANNOTATION
        {
            mounts.insert(resource.identifier());
        } else if let Event::ResourceRemoved { resource } = change
            && resource.kind() == ResourceKind::Variable
            && resource
                .identifier()
                .match_indices('/')
                .any(|(end, _)| mounts.contains(&resource.identifier()[..end]))
        {
            reader.records([resource]);
            removals.records.insert(resource.clone());
        }
    }
    removals
}

struct Reader<'a> {
    state: &'a State,
    /// Those that have been read.
    roles: HashSet<Id>,
}

impl Reader<'_> {
    fn membership(&mut self, key: &MembershipKey) {
        let policy = self.state.membership(key).and_then(|row| row.policy);
        self.records(policy.iter().chain([&key.role, &key.member]));
    }

    fn permission(&mut self, key: &PermissionKey) {
        let policy = self.state.permission(key).and_then(|row| row.policy);
        self.records(policy.iter().chain([&key.role, &key.resource]));
    }

    fn records<'i>(&mut self, ids: impl IntoIterator<Item = &'i Id>) {
        let mut pending: Vec<_> = ids.into_iter().cloned().collect();
        while let Some(id) = pending.pop() {
            if (!id.kind().is_role() || self.roles.insert(id.clone()))
                && id.kind() != ResourceKind::Folder
                && let Some(row) = self.state.resource(&id)
            {
                pending.extend(row.policy.iter().chain([&row.owner]).cloned());
                pending.extend(kv::heir(self.state, &id));
            }
        }
    }
}
