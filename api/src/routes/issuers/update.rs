//! `PATCH /issuers/{account}/{id}`: changes an issuer's credentials, or increases its `max_ttl`.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_domain::model::event::Event;

use super::body::read_issuer_request;
use super::{
    add_audit_event, aws_issuer, bad_request, document, issuer_key_in_path, issuer_policy,
    not_found, require_update, seal_credentials,
};
use crate::routes::v2::{PlannedChange, plan_and_commit};

pub(crate) async fn update(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let key = issuer_key_in_path(call)?;
    add_audit_event(call, "update", &key, "updated", "update");
    let base = issuer_policy(&key.account, None)?;
    call.check_write(|view, caller| require_update(view.state, caller.as_subject(), &base, &key))
        .await?;
    let (request, digest) = read_issuer_request(call, &["max_ttl", "data"]).await?;
    let cipher = call.services.cipher()?;
    let sealed = match request.data {
        None => None,
        Some(credentials) => {
            credentials.check_variables(call, &cipher).await?;
            Some(seal_credentials(&cipher, &key, &credentials.stored)?)
        }
    };
    plan_and_commit(call, &key.account.clone(), &digest, |view, caller| {
        require_update(view.state, caller.as_subject(), &base, &key)?;
        let before = aws_issuer(view.state, &key).ok_or_else(|| not_found(&key))?;
        let max_ttl = request.max_ttl.unwrap_or(before.max_ttl);
        if max_ttl < before.max_ttl {
            return Err(bad_request(
                "The new max_ttl must be equal or higher than the current max_ttl",
            ));
        }
        let setting = Event::IssuerSet {
            key: key.clone(),
            kind: before.kind.clone(),
            max_ttl,
            data: sealed.clone(),
        };
        let is_same = sealed.is_none() && max_ttl == before.max_ttl;
        let changes = if is_same { Vec::new() } else { vec![setting] };
        Ok(PlannedChange::new("update", &base, changes))
    })
    .await?;
    let updated = call.with_unauthenticated_view(|view| {
        let issuer = aws_issuer(view.state, &key).ok_or_else(|| not_found(&key))?;
        document(&cipher, &key, issuer)
    })?;
    Ok(ApiResponse::json(&updated))
}
