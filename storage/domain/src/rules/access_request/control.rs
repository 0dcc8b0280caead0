//! Whether one role can act as another, which decides whether an approval is that of a second person.

use std::collections::BTreeSet;

use crate::access::Access;
use crate::access::rbac::{Subject, is_allowed};
use crate::state::State;
use crate::types::id::{ResourceId, ResourceKind, RoleId};

/// A role that more roles can act as counts as controlled by everybody.
const CONTROLLERS_MAX: usize = 1000;

/// Whether a subject can obtain the credentials of a user or host, also by way of those of others.
pub(super) fn can_act_as(state: &State, subject: Subject<'_>, role: &RoleId) -> bool {
    let (mut pending, mut found) = (vec![role.clone()], BTreeSet::from([role.clone()]));
    let mut examined = BTreeSet::new();
    while let Some(target) = pending.pop() {
        for (privilege, resource) in keys_to(state, &target) {
            if !examined.insert((privilege, resource.clone())) {
                continue;
            }
            if is_allowed(state, subject, privilege, &resource) {
                return true;
            }
            let holders = Access::of(state, privilege, &resource);
            pending
                .extend(holders.roles().filter(|holder| found.insert((*holder).clone())).cloned());
        }
        if found.len() > CONTROLLERS_MAX {
            return true;
        }
    }
    false
}

/// The privileges with which one gets those of a role: loading its policy, which can grant a membership, rotating its
/// API key, and enrolling a host. A factory is a member of the layers that its hosts will have.
fn keys_to(state: &State, role: &RoleId) -> Vec<(&'static str, ResourceId)> {
    let Some(record) = state.resource(role) else { return Vec::new() };
    let loads = record
        .policy
        .iter()
        .flat_map(|policy| ["create", "update"].map(|name| (name, policy.clone())));
    let rotation = role.kind().has_credentials().then(|| ("update", role.clone()));
    let enrolment = (role.kind() == ResourceKind::HostFactory).then(|| ("execute", role.clone()));
    loads.chain(rotation).chain(enrolment).collect()
}
