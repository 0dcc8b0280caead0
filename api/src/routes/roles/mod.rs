//! `/roles…`: roles and their members. A role is visible if the resource with the same id is.

pub(crate) mod add_member;
pub(crate) mod all;
pub(crate) mod graph;
pub(crate) mod members;
pub(crate) mod memberships;
pub(crate) mod remove_member;
pub(crate) mod show;

use std::collections::HashSet;

use conclave_api_core::audit::AuditEvent;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_domain::types::id::{Id, ResourceKind, RoleId};

use crate::routes::resources::list::{format_parameters, recorded_parameters};

/// Adds the audit event of a query about a role, and returns the role in the path.
pub(super) fn add_audit_event(
    call: &mut RequestContext,
    message_id: &'static str,
    operation: &'static str,
) -> Result<RoleId, ApiError> {
    let role = call.id()?;
    let user = call.user();
    let mut parameters = vec![
        ("account".to_owned(), role.account().to_string()),
        ("kind".to_owned(), role.kind().to_string()),
        ("identifier".to_owned(), role.identifier().to_owned()),
    ];
    let known = ["count", "filter", "search", "limit", "offset"];
    parameters.extend(recorded_parameters(&call.query, &known));
    let shown = format_parameters(&parameters);
    let mut subject: Vec<_> =
        parameters.into_iter().map(|(name, value)| (name.into(), value)).collect();
    subject.push(("role".into(), role.to_string()));
    let what = if message_id == "role" { operation } else { message_id };
    call.add_audit_event(
        message_id,
        operation,
        subject,
        format!("{user} successfully listed {what} with parameters: {shown}"),
        format!("{user} failed to list {what} with parameters: {shown}"),
    );
    Ok(role)
}

/// The roles in the parameter `filter`, by full or partial ids; `None` without it. Invalid ids are
/// ignored.
pub(super) fn role_filter(call: &RequestContext, role: &RoleId) -> Option<HashSet<RoleId>> {
    let has_filter = call.query.has("filter") || call.query.has("filter[]");
    let texts = call.query.values("filter");
    has_filter
        .then(|| texts.filter_map(|text| Id::parse(text, Some(role.account())).ok()).collect())
}

/// Whether a role in a list matches the parameters `kind` and `search`.
pub(super) fn search_filter(call: &RequestContext) -> impl Fn(&RoleId) -> bool + use<> {
    let kinds: Vec<_> = call.query.values("kind").map(str::parse::<ResourceKind>).collect();
    let search = call.query.non_blank("search").map(str::to_lowercase);
    move |role| {
        let found = |search: &String| role.identifier().to_lowercase().contains(search);
        (kinds.is_empty() || kinds.contains(&Ok(role.kind()))) && search.as_ref().is_none_or(found)
    }
}

/// The role in the parameter `member`.
pub(super) fn parse_member(call: &RequestContext, role: &RoleId) -> Result<RoleId, ApiError> {
    let text = call
        .query
        .non_blank("member")
        .ok_or_else(|| ApiError::InvalidArgument("member".to_owned()))?;
    match Id::parse(text, Some(role.account())) {
        Ok(member) => Ok(member),
        Err(error @ conclave_domain::types::id::IdError::TooFewTokens(_)) => Err(error.into()),
        Err(_names_nothing) => Err(ApiError::not_found_text(text)),
    }
}

/// Adds the audit event of a membership change.
pub(super) fn add_change_event(call: &mut RequestContext, role: &RoleId, operation: &'static str) {
    let user = call.user();
    let member = call.query.non_blank("member").unwrap_or_default();
    let full = Id::parse(member, Some(role.account())).map(|member| member.to_string());
    let member = full.unwrap_or_else(|_no_id| member.to_owned());
    let (did, tried, between) = match operation {
        "add" => ("added", "add", "in"),
        _ => ("removed", "remove", "from"),
    };
    call.audit_events.push(AuditEvent {
        message_id: "policy",
        operation: operation.into(),
        user: Some(user.clone()),
        subject: vec![("role".into(), role.to_string()), ("member".into(), member.clone())],
        is_notice: true,
        success_message: format!("{user} {did} membership of {member} in {role}"),
        failure_message: format!(
            "{user} failed to {tried} membership of {member} {between} {role}"
        ),
        ..AuditEvent::default()
    });
}
