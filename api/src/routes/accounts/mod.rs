//! `/accounts`: creates, deletes and lists accounts (tenants). Permission comes from one resource
//! in the account `!`; callers without it get an empty 403.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_domain::access::rbac::{self, Subject};
use conclave_domain::state::State;

pub(crate) mod create;
pub(crate) mod delete;
pub(crate) mod list;

/// Requires a privilege on the accounts resource; otherwise 403 without a body.
fn require_privilege(state: &State, subject: Subject<'_>, privilege: &str) -> Result<(), ApiError> {
    let may = rbac::is_allowed(state, subject, privilege, &rbac::accounts_resource());
    if may { Ok(()) } else { Err(ApiError::FORBIDDEN) }
}

/// Adds the audit event.
fn add_audit_event(call: &mut RequestContext, operation: &'static str, account: Option<&str>) {
    let user = call.user();
    let subject = account.map(|account| ("account".into(), account.to_owned()));
    let (did, verb) = match operation {
        "list" => ("listed", "list"),
        "add" => ("added", "add"),
        _ => ("removed", "remove"),
    };
    let what = account.map_or_else(|| "accounts".to_owned(), |name| format!("account {name}"));
    call.add_audit_event(
        "account",
        operation,
        subject.into_iter().collect(),
        format!("{user} {did} {what}"),
        format!("{user} tried to {verb} {what}"),
    );
}
