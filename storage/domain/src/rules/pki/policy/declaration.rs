//! Finds the policy that is responsible for a declared certificate.

use crate::access::rbac::is_allowed;
use crate::state::State;
use crate::types::id::{ResourceId, ResourceKind};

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
