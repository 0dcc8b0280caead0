//! Decides whether a role has used a permit. If several permits allow a request, all of them count as used.

use std::collections::HashMap;

use conclave_api_types::review::UnknownReason;
use conclave_domain::model::records::PermissionKey;
use conclave_domain::state::State;
use conclave_domain::types::id::Id;
use conclave_domain::types::time::Timestamp;

use super::evidence::{Usage, is_secret};
use super::trail::{Activity, Trail};

/// The privileges that show a secret or folder.
const SEEING: [&str; 3] = ["read", "list", "metadata"];
/// The privileges that change a secret or folder.
const CHANGING: [&str; 7] = ["update", "create", "write", "patch", "delete", "destroy", "manage"];
/// The privileges on other resources that only the holder's own requests use. The rest are enforced by other services,
/// or apply to the requests of others, as the intentions of the service mesh do.
const REQUESTED: [&str; 11] = [
    "approve", "create", "delete", "execute", "issue", "read", "request", "revoke", "sign",
    "update", "use",
];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Used,
    Unused,
    Unknown(UnknownReason),
}

/// The period in which use is examined, for one role.
#[derive(Clone, Copy)]
pub(super) struct Period {
    pub(super) since: Timestamp,
    /// Why the trail does not have all of the role's requests in a whole period.
    pub(super) doubt: Option<UnknownReason>,
}

/// The privileges that one role has used, by the resources and folders whose permits could have allowed that.
pub(super) struct Uses<'a> {
    state: &'a State,
    activity: &'a Activity,
    period: Period,
    /// The privileges, each with whether its use is certain.
    by_resource: HashMap<&'a Id, Vec<(&'a str, bool)>>,
    /// The number of uses that were examined.
    pub(super) count: usize,
}

impl<'a> Uses<'a> {
    pub(super) fn new(
        state: &'a State,
        trail: &'a Trail,
        (role, activity): (&Id, &'a Activity),
        period: Period,
    ) -> Self {
        let mut uses = Self { state, activity, period, by_resource: HashMap::new(), count: 0 };
        for Usage { privilege, resource, is_certain } in trail.usages_of(activity) {
            uses.add(resource, privilege, *is_certain);
            // Permits can follow a secret to its new name.
            for name in trail.moves.later_names(resource, period.since) {
                uses.add(name, privilege, *is_certain);
            }
            // A patch reads a JSON value to merge into it, and is recorded only as a write.
            let mut versions =
                state.secret(resource).into_iter().flat_map(|one| one.versions.iter());
            if &**privilege == "update" && versions.any(|(_, version)| version.is_json()) {
                uses.add(resource, "execute", false);
            }
        }
        // A lease lasts only as long as its holder may read the variable.
        for (_, lease) in state.leases().of_holder(role) {
            uses.add(&lease.variable, "execute", true);
        }
        uses
    }

    fn add(&mut self, resource: &'a Id, privilege: &'a str, is_certain: bool) {
        self.count += 1;
        for id in self.state.folders_over(resource).chain([resource]) {
            let privileges = self.by_resource.entry(id).or_default();
            if !privileges.contains(&(privilege, is_certain)) {
                privileges.push((privilege, is_certain));
            }
        }
    }

    pub(super) fn verdict(&self, permit: &PermissionKey) -> Verdict {
        let (resource, privilege) = (&permit.resource, permit.privilege.as_str());
        let used = self.by_resource.get(resource).into_iter().flatten();
        let needing = used.filter(|(used, _)| goes_with(privilege, used, resource));
        let certainty = needing.map(|(_, is_certain)| *is_certain).max();
        let is_recent =
            |id| self.state.resource(id).is_some_and(|row| row.created_at > self.period.since);
        if certainty == Some(true) {
            Verdict::Used
        } else if let Some(reason) = self.period.doubt {
            Verdict::Unknown(reason)
        } else if is_recent(resource) {
            Verdict::Unknown(UnknownReason::TooRecent)
        } else if certainty.is_some() || self.may_be_unnamed(resource, privilege) {
            Verdict::Unknown(UnknownReason::NotAttributable)
        } else {
            Verdict::Unused
        }
    }

    /// Whether the role may have used a privilege without a record that names it.
    fn may_be_unnamed(&self, resource: &Id, privilege: &str) -> bool {
        let unnamed = self.activity.unnamed;
        match (is_secret(resource), privilege) {
            (true, "execute") => unnamed.values,
            (true, _) if CHANGING.contains(&privilege) => unnamed.changes,
            (true, _) if SEEING.contains(&privilege) => unnamed.views,
            // Sessions and tokens from an earlier login depend on it.
            (false, "authenticate") => self.activity.is_active,
            (false, _) if REQUESTED.contains(&privilege) => unnamed.views,
            _ => true,
        }
    }
}

/// Whether the use of one privilege on a resource counts as a use of the permitted one. Records do not distinguish the
/// kinds of writes, and whoever uses a resource can also be expected to see it.
fn goes_with(permitted: &str, used: &str, resource: &Id) -> bool {
    permitted == used
        || SEEING.contains(&permitted)
        || is_secret(resource) && used == "update" && CHANGING.contains(&permitted)
}
