//! `GET /secrets/{account}/variable/{id}[?version=N]`: returns one value, exactly as it was stored, or
//! new credentials for a dynamic variable.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::{ApiResponse, secret_into_bytes};
use conclave_api_core::request::secret_value::open_value;
use conclave_domain::access::rbac;
use conclave_domain::model::annotation;
use conclave_domain::model::records::Version;
use conclave_domain::types::id::ResourceId;
use http::header::{CONTENT_DISPOSITION, HeaderValue};

use super::require_execute;
use crate::dynamic::issue_one;
use crate::dynamic::variable::is_dynamic;

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let resource = call.id()?;
    let version = call.query.value("version").map(str::to_owned);
    add_audit_event(call, &resource, version.as_deref());
    let version = version.as_deref().map(parse_version).transpose()?;
    let mut unseen = false;
    let services = call.services.clone();
    let found = call.with_view(|view, caller| {
        let permit = require_execute(view, caller.as_subject(), &resource).inspect_err(|_| {
            unseen = !rbac::is_visible(view.state, caller.as_subject(), &resource);
        })?;
        if is_dynamic(&services.settings(), view.state, &resource) {
            return Ok(None);
        }
        let value = open_value(view, &*services.cipher()?, &permit, version)?
            .ok_or_else(|| ApiError::secret_missing(&resource))?;
        let mime_type = view
            .state
            .annotations(&resource)
            .find(|(name, _)| *name == annotation::CONJUR_MIME_TYPE)
            .map(|(_, annotation)| annotation.value.clone());
        Ok(Some((value, mime_type)))
    });
    if unseen && matches!(found, Err(ApiError::SecretMissing { .. })) {
        call.audit_reason = Some("Forbidden".into());
    }
    let Some((value, mime_type)) = found? else {
        return Box::pin(issue(call, &resource, version)).await;
    };
    let mut answer = ApiResponse::text(secret_into_bytes(value))
        .header(CONTENT_DISPOSITION, HeaderValue::from_static("attachment"));
    answer.content_type = mime_type
        .and_then(|text| HeaderValue::from_bytes(text.as_bytes()).ok())
        .or(Some(HeaderValue::from_static("application/octet-stream")));
    Ok(answer)
}

async fn issue(
    call: &mut RequestContext,
    variable: &ResourceId,
    version: Option<Version>,
) -> Result<ApiResponse, ApiError> {
    if version.is_some() {
        let text = "a dynamic secret has no versions; omit the parameter 'version'";
        return Err(ApiError::InvalidArgument(text.to_owned()));
    }
    let body = issue_one(call, variable).await?.map(|issued| secret_into_bytes(issued.to_value()));
    Ok(ApiResponse::json_bytes(body.unwrap_or_default()))
}

fn parse_version(text: &str) -> Result<Version, ApiError> {
    // A number out of range is a missing version; anything else is an error.
    let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(ApiError::InvalidArgument("invalid type for parameter 'version'".to_owned()));
    }
    Ok(Version(text.parse().unwrap_or(0)))
}

pub(crate) fn add_audit_event(
    call: &mut RequestContext,
    resource: &ResourceId,
    version: Option<&str>,
) {
    let user = call.user();
    let id = resource.to_text();
    let what = version.map(|version| format!("version {version} of {id}"));
    let what = what.as_deref().unwrap_or(&id);
    let (did, tried) =
        ([&user, " fetched ", what].concat(), [&user, " tried to fetch ", what].concat());
    let mut subject = vec![("resource".into(), id)];
    subject.extend(version.map(|version| ("version".into(), version.to_owned())));
    call.add_audit_event("fetch", "fetch", subject, did, tried);
}
