//! `POST /certificates/{account}/{policy}/renew` renews a declared certificate, and
//! `POST …/{serial}/revoke` revokes any.

use conclave_api_core::error::ApiError;
use conclave_api_core::pki::inventory::Sight;
use conclave_api_core::pki::port::CaError;
use conclave_api_core::pki::rules::{check_revocation, has_privilege};
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_domain::access::rbac::is_visible;
use conclave_domain::types::id::{Id, ResourceKind};
use http::StatusCode;

use super::show::find;

fn add_event(call: &mut RequestContext, operation: &'static str, did: &str, subject: &str) {
    let user = call.user();
    call.add_audit_event(
        "certificate",
        operation,
        vec![("certificate".into(), subject.to_owned())],
        format!("{user} {did} the certificate {subject}"),
        format!("{user} failed to {operation} the certificate {subject}"),
    );
}

pub(crate) async fn renew(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let policy = call.params.issuer.clone().unwrap_or_default();
    add_event(call, "renew", "renewed", &policy);
    let policy = Id::new(call.account()?.clone(), ResourceKind::Policy, &policy)?;
    call.check_write(|view, caller| {
        let cas = view.state.service_cas();
        let current = cas.declaration(&policy).and_then(|found| found.current.as_ref());
        let id = &current.ok_or_else(|| ApiError::not_found(&policy))?.id;
        let profile = cas.certificate(id).map_or("", |found| &found.profile);
        if has_privilege(view.state, caller.as_subject(), "update", &id.ca, profile) {
            Ok(())
        } else if is_visible(view.state, caller.as_subject(), &policy) {
            Err(ApiError::FORBIDDEN)
        } else {
            Err(ApiError::not_found(&policy))
        }
    })
    .await?;
    let caller = call.ca_caller()?;
    call.certificate_issuer().await?.renew(caller, policy).await?;
    Ok(ApiResponse::empty(StatusCode::ACCEPTED))
}

pub(crate) async fn revoke(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let serial = call.params.name.clone().unwrap_or_default();
    add_event(call, "revoke", "revoked", &serial);
    let params = call.take_params().await?;
    let reason = params.non_blank("reason").map_or(Ok(0), str::parse::<u8>);
    let reason = reason.map_err(|_no_number| {
        ApiError::InvalidArgument(
            "'reason' must be an RFC 5280 reason code, such as 1 (keyCompromise)".to_owned(),
        )
    })?;
    let account = call.account()?.clone();
    let issuer = params.non_blank("issuer").map(str::to_owned);
    let id = call
        .check_write(|view, caller| {
            let (state, subject) = (view.state, caller.as_subject());
            let id =
                find(state, &account, &serial, issuer.as_deref()).ok_or(ApiError::NOT_FOUND)?;
            check_revocation(state, subject, &id).map_err(|forbidden| {
                let record = state.service_cas().certificate(&id);
                let sees =
                    record.is_some_and(|record| Sight::new(state, subject).sees(&id, record));
                if sees { forbidden } else { ApiError::NOT_FOUND }
            })?;
            Ok(id)
        })
        .await?;
    let caller = call.ca_caller()?;
    let revoked = call.certificate_issuer().await?.revoke(Some(caller), id, None, reason).await;
    revoked.map_err(|error| match error {
        CaError::BadRequest(text) => ApiError::Unprocessable(text),
        other @ (CaError::Rejected(_)
        | CaError::Failed(_)
        | CaError::RateLimited
        | CaError::Unavailable(_)) => other.into(),
    })?;
    Ok(ApiResponse::empty(StatusCode::NO_CONTENT))
}
