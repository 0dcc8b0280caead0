//! `POST /requests/{account}/{id}/approve`. A request stores mapped groups for up to a day, so each approval asks the
//! directories again about everyone involved.

use std::collections::BTreeMap;

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_types::requests::ApprovedAccessRequest;
use conclave_authn::Registry;
use conclave_domain::model::access_request::{
    AccessCommand, AccessRequest, Confirmation, RequestKey,
};
use conclave_domain::model::feature_level::IDENTITIES;
use conclave_domain::rules::access_request::{authorize, reviewed};
use conclave_domain::state::State;

use super::change::{audit_membership, commit};
use super::consequences::{explain_objection, void_approval};
use super::document::{find, named};

/// An attempt is repeated only if another approval has overtaken it.
const ATTEMPTS_MAX: usize = 10;

pub(crate) async fn create(
    call: &mut RequestContext,
    logins: &Registry,
) -> Result<ApiResponse, ApiError> {
    let key = named(call, "approve", "approved")?;
    audit_membership(call, &key).await?;
    let id = call.command_id(&[0; 32])?;
    for _ in 0..ATTEMPTS_MAX {
        let (command, warnings) = prepare(call, logins, &key).await?;
        match commit(call, id, &key, command).await {
            Ok(request) => {
                return Ok(ApiResponse::json(&ApprovedAccessRequest { request, warnings }));
            }
            Err(ApiError::PolicyConflict { .. }) => call.wait_for_index(call.log_index).await?,
            Err(refusal) => return Err(refusal),
        }
    }
    Err(ApiError::unavailable("other approvals keep changing the request; try again"))
}

/// The command, and a warning for each earlier approval that it drops.
async fn prepare(
    call: &mut RequestContext,
    logins: &Registry,
    key: &RequestKey,
) -> Result<(AccessCommand, Vec<String>), ApiError> {
    let (unconfirmed, now) = (AccessCommand::Approve(key.clone()), call.now);
    let (request, level) = call
        .check_write(|view, caller| {
            authorize(view.state, caller.as_subject(), &unconfirmed, now)?;
            let mut request = find(view.state, caller.as_subject(), key)?.clone();
            request.approvals.retain(|one| one.approver != caller.role);
            Ok((request, view.state.feature_level()))
        })
        .await?;
    // A request never becomes pending again, so the log can only reject this or repeat its earlier reply.
    if !request.is_pending(now) {
        return Ok((unconfirmed, Vec::new()));
    }
    if level < IDENTITIES {
        return Ok((unconfirmed, objections(call.version().view().state, &request)));
    }
    let confirmation = Box::pin(confirm(call, logins, &request)).await?;
    let leavers =
        request.approvals.iter().filter(|one| !confirmation.groups.contains_key(&one.approver));
    let mut warnings: Vec<_> = leavers
        .map(|one| void_approval(&one.approver, "that user has no active entry in the directory"))
        .collect();
    if let Some(narrowed) = confirmation.narrow(&request) {
        warnings.extend(objections(call.version().view().state, &narrowed));
    }
    Ok((AccessCommand::ApproveConfirmed(key.clone(), confirmation), warnings))
}

async fn confirm(
    call: &mut RequestContext,
    logins: &Registry,
    request: &AccessRequest,
) -> Result<Confirmation, ApiError> {
    let caller = call.caller()?.clone();
    let mut involved =
        vec![(&request.terms.key.member, &request.groups), (&caller.role, &caller.groups)];
    involved.extend(request.approvals.iter().map(|one| (&one.approver, &one.groups)));
    let mut groups = BTreeMap::new();
    for (role, stored) in involved {
        if let Some(current) = logins.verifier.confirmed_groups(call, role, stored).await? {
            groups.insert(role.clone(), current);
        }
    }
    Ok(Confirmation { based_on: request.changed_in, groups })
}

fn objections(state: &State, request: &AccessRequest) -> Vec<String> {
    let void = reviewed(state, request).into_iter().flat_map(|(_, void)| void);
    void.map(explain_objection).collect()
}
