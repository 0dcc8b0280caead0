//! `GET /roles/{account}/{kind}/{id}?graph`: lists every direct and indirect grant of this role and
//! to it, if the caller may see the granted role.

use std::collections::{BTreeSet, HashSet};

use conclave_api_core::error::ApiError;
use conclave_api_core::request::authorize;
use conclave_api_core::request::budget::write_array;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_types::resources::Edge;
use conclave_domain::access::rbac;
use conclave_domain::state::State;
use conclave_domain::types::id::RoleId;

use super::add_audit_event;

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let role = add_audit_event(call, "role", "graph")?;
    let body = call.with_budget(|view, caller, budget| {
        authorize::require_visible(view.state, caller.as_subject(), &role)?;
        let edges = edges(view.state, &role).into_iter();
        let shown = edges
            .filter(|(parent, _)| rbac::is_visible(view.state, caller.as_subject(), parent))
            .map(|(parent, child)| Edge { parent: parent.to_string(), child: child.to_string() });
        let mut body = Vec::new();
        write_array(&mut body, shown, budget)?;
        Ok(body)
    })?;
    Ok(ApiResponse::json_bytes(body))
}

/// One grant: parent, child, and the one of them to continue from.
type GrantStep = (RoleId, RoleId, RoleId);

/// All grants, as pairs of a parent (the granted role) and a child (its member).
fn edges(state: &State, role: &RoleId) -> BTreeSet<(RoleId, RoleId)> {
    let mut edges = BTreeSet::new();
    let mut walk = |next: &dyn Fn(&RoleId) -> Vec<GrantStep>| {
        let mut visited = HashSet::from([role.clone()]);
        let mut pending = vec![role.clone()];
        while let Some(at) = pending.pop() {
            for (parent, child, onward) in next(&at) {
                edges.insert((parent, child));
                if visited.insert(onward.clone()) {
                    pending.push(onward);
                }
            }
        }
    };
    walk(&|at| {
        let roles = state.memberships(at).into_iter().map(|(key, _)| key.role);
        let temporary = state.temporary_memberships(at).into_iter().map(|(key, _)| key.group);
        let roles = roles.chain(temporary.filter(|group| group != at));
        roles.map(|role| (role.clone(), at.clone(), role)).collect()
    });
    walk(&|at| {
        let members = state.members(at).into_iter().map(|(key, _)| key.member);
        let temporary = state.temporary_memberships(at).into_iter().map(|(key, _)| key.member);
        let members = members.chain(temporary.filter(|member| member != at));
        members.map(|member| (at.clone(), member.clone(), member)).collect()
    });
    edges
}
