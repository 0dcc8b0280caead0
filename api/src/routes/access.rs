//! `GET /access/{account}/{kind}/{id}?privilege=P`: the roles that have a privilege, each with the chain of
//! grants that gives it.

use conclave_domain::access::{Access, Grant};
use conclave_domain::id::RoleId;
use conclave_domain::rbac::{self, Subject};
use conclave_domain::state::State;
use serde_json::{Value, json};

use crate::error::ApiError;
use crate::request::authorize;
use crate::request::context::RequestContext;
use crate::request::response::ApiResponse;

const LIMIT: u32 = 100;
const LIMIT_MAX: u32 = 1000;

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (resource, user) = (call.id()?, call.user());
    let privilege = call.query.non_blank("privilege").unwrap_or("execute").to_owned();
    call.add_audit_event(
        "resource",
        "access",
        vec![("resource".into(), resource.to_string()), ("privilege".into(), privilege.clone())],
        format!("{user} listed who can {privilege} {resource}, and why"),
        format!("{user} failed to list who can {privilege} {resource}"),
    );
    let limit = call.number("limit", 1..=LIMIT_MAX)?.unwrap_or(LIMIT) as usize;
    let offset = call.number("offset", 0..=u32::MAX)?.unwrap_or(0) as usize;
    let document = call
        .with_view(|view, caller| {
            let (state, viewer) = (view.state, caller.as_subject());
            authorize::require_visible(state, viewer, &resource)?;
            let access = Access::of(state, &privilege, &resource);
            let page = access.roles().skip(offset).take(limit);
            let roles: Vec<Value> =
                page.map(|role| document(state, viewer, &access, role)).collect();
            Ok(json!({ "privilege": privilege, "count": access.roles().len(), "roles": roles }))
        })
        .await?;
    Ok(ApiResponse::json(&document))
}

/// A chain ends before a membership that `/roles` would not show to the viewer either, unless it is one of
/// the viewer's own.
fn document(state: &State, viewer: Subject<'_>, access: &Access, role: &RoleId) -> Value {
    let is_shown = |grant: &&Grant| {
        rbac::holds(state, viewer, &grant.role)
            || [&grant.role, &grant.target]
                .into_iter()
                .any(|id| rbac::is_visible(state, viewer, id))
    };
    let chain = access.chain(role).take_while(is_shown).map(|grant| {
        json!({
            "grant": grant.kind.as_str(),
            "of": grant.target.to_string(),
            "policy": grant.policy.as_ref().map(ToString::to_string),
        })
    });
    let chain: Vec<Value> = chain.collect();
    let is_whole = chain.len() == access.chain(role).count();
    json!({
        "role": role.to_string(),
        "chain": chain,
        "is_partly_hidden": !is_whole,
        "has_other_chains": is_whole && access.has_other_chains(role),
    })
}
