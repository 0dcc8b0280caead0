//! `/v1/sys/leases/…`: looks up, lists, renews and revokes leases.

use std::collections::BTreeSet;

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_domain::model::outcome::Rejection;
use http::StatusCode;
use serde_json::json;

use super::body::{Fields, Frame, refused};
use crate::dynamic::leases;
use crate::dynamic::revoke::{Mode, Revocation};

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (_, id) = take_fields(call, "lease_id").await?;
    let lease = leases::look_up(call, &id)?.ok_or_else(|| refused("invalid lease"))?;
    let data = json!({
        "id": lease.id,
        "issue_time": lease.issued_at,
        "expire_time": lease.expires_at,
        "last_renewal": lease.renewed_at,
        "renewable": lease.renewable,
        "ttl": lease.ttl,
    });
    Ok(Frame::default().around(call, &data))
}

/// The next segment of each ID below a prefix.
pub(crate) async fn list(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    // The path has no other meaning, so the parameter is optional.
    call.unread.mark_read("list");
    let prefix = call.params.identifier.clone().unwrap_or_default();
    let keys: BTreeSet<String> = call.with_view(|view, caller| {
        let keys = leases::list(view.state, caller, &prefix, None).filter_map(|(id, lease)| {
            let id = id.to_text(&lease.variable);
            leases::below(&prefix, &id)?.split_inclusive('/').next().map(str::to_owned)
        });
        Ok(keys.collect())
    })?;
    if keys.is_empty() {
        return Err(ApiError::NOT_FOUND);
    }
    Ok(Frame::default().around(call, &json!({ "keys": keys })))
}

pub(crate) async fn renew(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (fields, id) = take_fields(call, "lease_id").await?;
    let increment = fields.duration("increment")?.map_or(0, |increment| increment.as_secs().max(1));
    let lease = leases::renew(call, &id, increment.try_into().unwrap_or(u32::MAX)).await?;
    let lease_duration = lease.ok_or(Rejection::LeaseNotFound)?.ttl.into();
    Ok(Frame { lease_id: &id, renewable: true, lease_duration, ..Frame::default() }
        .around(call, &()))
}

pub(crate) async fn revoke(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    run_revocation(call, false).await
}

pub(crate) async fn revoke_prefix(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    run_revocation(call, true).await
}

async fn run_revocation(
    call: &mut RequestContext,
    is_prefix: bool,
) -> Result<ApiResponse, ApiError> {
    let (fields, target) = take_fields(call, if is_prefix { "prefix" } else { "lease_id" }).await?;
    let (mode, status) = match fields.text("sync").as_deref().map(String::as_str) {
        None | Some("true" | "1") => (Mode::Wait, StatusCode::NO_CONTENT),
        Some("false" | "0") => (Mode::Queue, StatusCode::ACCEPTED),
        Some(other) => return Err(refused(format!("sync must be true or false, got {other:?}"))),
    };
    Revocation { target: &target, is_prefix, mode }.run(call).await?;
    Ok(ApiResponse::empty(status))
}

/// The fields, and the ID or prefix, which clients send in the path, in the field `name`, or in both.
async fn take_fields(call: &mut RequestContext, name: &str) -> Result<(Fields, String), ApiError> {
    let fields = Fields::take(call).await?;
    let in_body = fields.text(name).map(|text| text.to_string());
    let id = call.params.identifier.clone().or(in_body);
    Ok((fields, id.ok_or_else(|| refused(format!("{name} is required")))?))
}
