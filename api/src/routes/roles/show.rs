//! `GET /roles/{account}/{kind}/{id}`: shows one role with its members and, on request, its access.

use std::collections::BTreeMap;

use conclave_api_core::error::ApiError;
use conclave_api_core::request::authorize;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::documents::{self, RoleDocument};
use conclave_api_core::wire::json;
use conclave_api_types::resources::{HeldAccess, HeldPrivileges};
use conclave_domain::access::rbac::{self, Subject};
use conclave_domain::preview::access_change::ALL_PRIVILEGES;
use conclave_domain::state::State;
use conclave_domain::types::budget::Budget;
use conclave_domain::types::id::{ResourceKind, RoleId};
use schemars::JsonSchema;
use serde::Serialize;

use super::add_audit_event;

const ACCESS_ITEMS_MAX: usize = 1000;

/// A role and its members.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Role")]
pub(crate) struct ShownRole {
    #[serde(flatten)]
    role: RoleDocument,
    /// Returned only with `access=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    access: Option<HeldAccess>,
}

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let id = add_audit_event(call, "role", "get")?;
    let wants_access = call.boolean("access")?;
    let body = call.with_budget(|view, caller, budget| {
        let (state, viewer) = (view.state, caller.as_subject());
        authorize::require_visible(state, viewer, &id)?;
        let role = documents::role(state, viewer, &id).ok_or_else(|| ApiError::not_found(&id))?;
        let access = wants_access.then(|| held_access(state, viewer, &id, budget)).transpose()?;
        Ok(json::to_vec(&ShownRole { role, access }))
    })?;
    Ok(ApiResponse::json_bytes(body))
}

/// The viewer could also collect this from the role's memberships and the documents of the resources.
fn held_access(
    state: &State,
    viewer: Subject<'_>,
    role: &RoleId,
    budget: Budget<'_>,
) -> Result<HeldAccess, ApiError> {
    let (mut holders, mut access) = (rbac::held_roles(state, role), HeldAccess::default());
    holders.sort_by_key(|holder| holder != role);
    for holder in holders {
        budget.check()?;
        let mut by_resource = BTreeMap::<_, Vec<String>>::new();
        for (key, _) in state.permissions_of_role(&holder) {
            by_resource.entry(key.resource).or_default().push(key.privilege);
        }
        // A policy owns most of its contents, so the item of the policy stands for them.
        if holder.kind() != ResourceKind::Policy {
            let owned = state.owned_resources(&holder).into_iter();
            by_resource.extend(owned.map(|id| (id, vec![ALL_PRIVILEGES.to_owned()])));
        }
        for (resource, privileges) in by_resource {
            budget.check()?;
            if !rbac::is_visible(state, viewer, &resource) {
                continue;
            }
            if access.items.len() == ACCESS_ITEMS_MAX {
                access.is_truncated = true;
                return Ok(access);
            }
            let (resource, holder) = (resource.to_string(), holder.to_string());
            access.items.push(HeldPrivileges { resource, privileges, holder });
        }
    }
    Ok(access)
}
