//! Finds the policy that is responsible for a declared certificate.

use crate::id::{ResourceId, ResourceKind};
use crate::rbac::is_allowed;
use crate::state::State;

/// The policy whose right to issue by a profile covers a declaration: the nearest at or above it.
pub fn declaring_policy(
    state: &State,
    policy: &ResourceId,
    profile: &ResourceId,
) -> Option<ResourceId> {
    let mut identifier = policy.identifier();
    loop {
        let above = ResourceId::new(policy.account().clone(), ResourceKind::Policy, identifier);
        if let Ok(above) = above
            && is_allowed(state, &above, "issue", profile)
        {
            return Some(above);
        }
        identifier = identifier.rsplit_once('/')?.0;
    }
}
