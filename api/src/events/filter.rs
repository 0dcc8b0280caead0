//! The events that a watcher has asked for.

use std::collections::BTreeSet;

use conclave_domain::access::folder;
use conclave_domain::types::id::{ResourceId, ResourceKind};

/// Selects events. The default selects all of them.
#[derive(Debug, Clone, Default)]
pub struct Filter {
    /// Selects the events of these resources, and of everything in those that are folders.
    pub resources: BTreeSet<ResourceId>,
    /// Also selects the events of the resources at or below this path.
    pub prefix: Option<String>,
    /// Restricts the selection to these event types.
    pub events: BTreeSet<String>,
}

impl Filter {
    pub(super) fn selects_all_resources(&self) -> bool {
        self.resources.is_empty() && self.prefix.is_none()
    }

    pub(super) fn selects_resource(&self, id: &ResourceId) -> bool {
        self.selects_all_resources()
            || self.resources.contains(id)
            || self.prefix.as_deref().is_some_and(|prefix| prefixes(id).any(|one| one == prefix))
            || folder::inherited_from(id).any(|folder| self.resources.contains(&folder))
            || (id.kind() == ResourceKind::Folder && self.selects_something_in(id))
    }

    /// A permit on a folder changes the access to everything below it.
    fn selects_something_in(&self, folder: &ResourceId) -> bool {
        let rest = self.prefix.as_deref().and_then(|prefix| prefix.strip_prefix(folder.path()));
        rest.is_some_and(|rest| rest.starts_with('/'))
            || self.resources.iter().any(|id| folder::covers(folder, id))
    }

    pub(super) fn selects_type(&self, event: &str) -> bool {
        self.events.is_empty() || self.events.contains(event)
    }
}

/// The prefixes that select a resource.
pub(super) fn prefixes(id: &ResourceId) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(id.identifier()), |path| Some(path.rsplit_once('/')?.0))
}
