//! Users who join and leave. The report for a leaver is in [`super::audit::offboarding`].

pub(crate) mod accept;
pub(crate) mod change;
pub(crate) mod factors;
pub(crate) mod invite;
pub(super) mod suggestions;

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_domain::types::id::{ResourceKind, RoleId};

/// The user that the path names.
pub(super) fn named_user(call: &mut RequestContext) -> Result<RoleId, ApiError> {
    call.params.kind = Some(ResourceKind::User);
    call.id()
}

fn add_audit_event(
    call: &mut RequestContext,
    target: &RoleId,
    operation: &'static str,
    (did, tried): (&str, &str),
) {
    let user = call.user();
    call.add_audit_event(
        "user",
        operation,
        vec![("role".into(), target.to_text())],
        format!("{user} {did} {target}"),
        format!("{user} failed to {tried} {target}"),
    );
}
