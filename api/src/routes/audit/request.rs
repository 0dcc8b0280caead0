//! The permission check and the parameters that the routes for audit records and history share.
//! They need `read` on the account's webservice `conjur/audit`, since records are about everybody.

use std::str::FromStr;
use std::sync::Arc;

use conclave_api_core::audit::filter::{AuditFilter, AuditSearch as _, RESULTS};
use conclave_api_core::audit::shortened;
use conclave_api_core::capacity::Lane;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::authorize::require_privilege;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::query::Query;
use conclave_api_core::wire::time::{milliseconds, parse_iso8601};
use conclave_api_types::ids::IdFilter;
use conclave_domain::access::rbac::{Permit, audit_resource, is_allowed, root_policy};
use conclave_domain::types::budget::Budget;
use conclave_domain::types::id::ResourceId;
use conclave_operations::audit_terms;
use conclave_storage::{StateVersion, View};
use http::StatusCode;

use crate::routes::resources::words::distinct_words;

/// Records that the caller lists `what`, and with which parameters.
pub(super) fn add_audit_event(call: &mut RequestContext, what: &str) {
    let user = call.user();
    let query = call.query.iter();
    // As a subject of its own, an ID in a filter would show this record to the account of that ID.
    let parameters: Vec<_> = query.map(|(name, value)| format!("{name}={value}")).collect();
    call.add_audit_event(
        "audit",
        "list",
        vec![("query".into(), shortened(&format!("?{}", parameters.join("&"))))],
        format!("{user} successfully listed {what}"),
        format!("{user} failed to list {what}"),
    );
}

/// What the caller may read.
pub(super) struct Access {
    _permit: Permit,
    version: Arc<StateVersion>,
    account_created_at: String,
}

impl Access {
    /// The start of a search. Records name their account, so older ones belong to a deleted one of the same name,
    /// even if they reach the chain after its deletion.
    pub(super) fn since(&self, requested: Option<String>) -> Option<String> {
        requested.max(Some(self.account_created_at.clone()))
    }

    /// Searches the view in which the caller was authorized.
    pub(super) async fn search(
        self,
        call: &mut RequestContext,
        search: impl FnOnce(&View<'_>, Budget<'_>) -> Result<ApiResponse, ApiError> + Send + 'static,
    ) -> Result<ApiResponse, ApiError> {
        call.cancellable_scan(Lane::Audit, move |budget| search(&self.version.view(), budget)).await
    }
}

pub(super) fn authorize(call: &mut RequestContext) -> Result<Access, ApiError> {
    let webservice = audit_resource(&call.caller()?.account);
    authorize_with(call, "read", &webservice)
}

/// As [`authorize`]. While the webservice does not exist, it also admits the roles that could declare it for themselves.
pub(super) fn authorize_report(call: &mut RequestContext) -> Result<Access, ApiError> {
    let root = root_policy(&call.caller()?.account);
    let could_declare = call.with_view(|view, caller| {
        Ok(view.state.resource(&audit_resource(&caller.account)).is_none()
            && is_allowed(view.state, caller.as_subject(), "update", &root))
    })?;
    if could_declare { authorize_with(call, "update", &root) } else { authorize(call) }
}

fn authorize_with(
    call: &mut RequestContext,
    privilege: &str,
    resource: &ResourceId,
) -> Result<Access, ApiError> {
    let version = call.version();
    call.with_view(|view, caller| {
        let permit = require_privilege(view.state, caller.as_subject(), privilege, resource)?;
        let account =
            view.state.account(&caller.account).ok_or(ApiError::Empty(StatusCode::NOT_FOUND))?;
        let account_created_at = milliseconds(account.created_at);
        Ok(Access { _permit: permit, version, account_created_at })
    })
}

/// The filters that all searches for audit records accept.
pub(super) fn common_filter(query: &Query) -> Result<AuditFilter, ApiError> {
    let filter = AuditFilter {
        user: text(query, "user"),
        result: one_of(query, "result", &RESULTS)?,
        subject: text(query, "subject"),
        since: time(query, "since")?,
        until: time(query, "until")?,
        msgid: text(query, "msgid"),
        words: text(query, "words"),
        hide_page_views: query.is_true("hide_page_views"),
        ..AuditFilter::default()
    };
    distinct_words("words", filter.lowercase_words())?;
    Ok(filter)
}

/// Call it if the first page is empty, which a misspelled filter must not cause silently. The check comes after the
/// search, because unusual names and the records of other versions can match.
pub(super) fn check_spelling(filter: &AuditFilter) -> Result<(), ApiError> {
    check_ids([("subject", &filter.subject), ("user", &filter.user)])?;
    audit_terms::check(filter).map_err(ApiError::InvalidArgument)
}

/// As [`check_spelling`], for parameters with IDs.
pub(super) fn check_ids(parameters: [(&str, &Option<String>); 2]) -> Result<(), ApiError> {
    parameters.into_iter().try_for_each(|(name, value)| {
        let Some(text) = value else { return Ok(()) };
        IdFilter::new(text).check().map_err(|problem| {
            ApiError::InvalidArgument(format!("invalid value {text:?} in '{name}': {problem}"))
        })
    })
}

pub(super) fn text(query: &Query, name: &str) -> Option<String> {
    query.value(name).map(str::to_owned)
}

pub(super) fn number<T: FromStr>(query: &Query, name: &str) -> Result<Option<T>, ApiError> {
    query.non_blank(name).map(|text| text.trim().parse()).transpose().map_err(|_no_number| {
        ApiError::InvalidArgument(format!(
            "'{name}' contains an invalid value. '{name}' must be a whole number."
        ))
    })
}

/// A time, in the format of audit records.
pub(super) fn time(query: &Query, name: &str) -> Result<Option<String>, ApiError> {
    let Some(text) = query.non_blank(name) else { return Ok(None) };
    parse_iso8601(text).map(|at| Some(milliseconds(at))).ok_or_else(|| {
        ApiError::InvalidArgument(format!(
            "invalid time {text:?} in '{name}'; use a date or timestamp such as 2026-05-03 or \
             2026-05-03T14:00:00Z"
        ))
    })
}

pub(super) fn one_of(
    query: &Query,
    name: &str,
    valid: &[&str],
) -> Result<Option<String>, ApiError> {
    match text(query, name) {
        Some(value) if !valid.contains(&value.as_str()) => Err(ApiError::InvalidArgument(format!(
            "invalid value {value:?} in '{name}'; use one of: {}",
            valid.join(", ")
        ))),
        value => Ok(value),
    }
}
