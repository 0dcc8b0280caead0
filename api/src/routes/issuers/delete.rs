//! `DELETE /issuers/{account}/{id}[?keep_secrets=true]`: deletes an issuer, the policies that grant
//! its use, and its dynamic variables unless they are to be kept.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_domain::model::event::Event;
use conclave_domain::rules::lease::is_dynamic;
use http::StatusCode;

use super::{
    add_audit_event, aws_issuer, issuer_key_in_path, issuer_policy, not_found, require_update,
    variables_of_issuer,
};
use crate::routes::v2::{PlannedChange, plan_and_commit};

pub(crate) async fn delete(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let key = issuer_key_in_path(call)?;
    add_audit_event(call, "remove", &key, "removed", "remove");
    let keep = call.boolean("keep_secrets")?;
    let base = issuer_policy(&key.account, None)?;
    let own = issuer_policy(&key.account, Some(&key.issuer))?;
    plan_and_commit(call, &key.account.clone(), &[0; 32], |view, caller| {
        let state = view.state;
        require_update(state, caller.as_subject(), &base, &key)?;
        if aws_issuer(state, &key).is_none() {
            return Err(not_found(&key));
        }
        let mut changes = vec![
            Event::IssuerRemoved { key: key.clone() },
            Event::ResourceRemoved { resource: own.clone() },
        ];
        if !keep {
            let filled = variables_of_issuer(state, &key).filter(|id| is_dynamic(state, id));
            changes.extend(filled.map(|id| Event::ResourceRemoved { resource: id.clone() }));
        }
        Ok(PlannedChange::new("update", &base, changes))
    })
    .await?;
    Ok(ApiResponse::empty(StatusCode::NO_CONTENT))
}
