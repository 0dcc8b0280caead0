//! `POST /issuers/{account}`: creates an issuer, and the policies that grant its use.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_domain::access::rbac::{self, Subject, admin_role, root_policy};
use conclave_domain::model::event::Event;
use conclave_domain::model::records::{IssuerKey, PermissionKey};
use conclave_domain::state::State;
use conclave_domain::types::id::{AccountName, Id, ResourceId, ResourceKind, RoleId};
use http::StatusCode;

use super::body::{read_issuer_request, require_field};
use super::{
    FORBIDDEN, add_audit_event, aws_issuer, bad_request, document, issuer_policy, seal_credentials,
};
use crate::routes::v2::{PlannedChange, plan_and_commit};

pub(crate) async fn create(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let account = call.account()?.clone();
    let unnamed = IssuerKey { account: account.clone(), issuer: String::new() };
    add_audit_event(call, "add", &unnamed, "added", "add");
    // Check the permission before reading the body.
    call.check_write(|view, caller| {
        policy_to_create_in(view.state, caller.as_subject(), &account).map(drop)
    })
    .await?;
    let (request, digest) = read_issuer_request(call, &["id", "type", "max_ttl", "data"]).await?;
    let key = IssuerKey { account: account.clone(), issuer: require_field(request.id, "id")? };
    call.audit_events.clear();
    add_audit_event(call, "add", &key, "added", "add");
    let max_ttl = require_field(request.max_ttl, "max_ttl")?;
    let kind = require_field(request.kind, "type")?;
    if kind != "aws" {
        return Err(bad_request(format!("issuer type {kind:?} is unsupported")));
    }
    let credentials = require_field(request.data, "data")?;
    let cipher = call.services.cipher()?;
    credentials.check_variables(call, &cipher).await?;
    let sealed = seal_credentials(&cipher, &key, &credentials.stored)?;
    plan_and_commit(call, &account, &digest, |view, caller| {
        let state = view.state;
        let needed = policy_to_create_in(state, caller.as_subject(), &account)?;
        if aws_issuer(state, &key).is_some() {
            return Err(ApiError::Conflict { what: "issuer".to_owned(), id: key.issuer.clone() });
        }
        let mut changes = Vec::new();
        // Remove what is left of an earlier issuer whose policy was deleted.
        if state.issuer(&key).is_some() {
            changes.push(Event::IssuerRemoved { key: key.clone() });
        }
        add_issuer_policies(state, &account, &key, &mut changes)?;
        changes.push(Event::IssuerSet {
            key: key.clone(),
            kind: kind.clone(),
            max_ttl,
            data: Some(sealed.clone()),
        });
        Ok(PlannedChange::new("create", &needed, changes))
    })
    .await?;
    let created = call.with_unauthenticated_view(|view| {
        let issuer = aws_issuer(view.state, &key).ok_or_else(|| super::not_found(&key))?;
        document(&cipher, &key, issuer)
    })?;
    Ok(ApiResponse::json(&created).status(StatusCode::CREATED))
}

/// The policy on which the caller needs `create`: the one of all issuers, or the root policy if
/// that does not exist yet.
fn policy_to_create_in(
    state: &State,
    caller: Subject<'_>,
    account: &AccountName,
) -> Result<ResourceId, ApiError> {
    let base = issuer_policy(account, None)?;
    let needed = if state.resource(&base).is_some() { base } else { root_policy(account) };
    if rbac::is_allowed(state, caller, "create", &needed) { Ok(needed) } else { Err(FORBIDDEN) }
}

/// Adds the policies that grant the use of the issuer, as if loaded: the policy of all issuers into
/// the root policy, the others into that one.
fn add_issuer_policies(
    state: &State,
    account: &AccountName,
    key: &IssuerKey,
    changes: &mut Vec<Event>,
) -> Result<(), ApiError> {
    let root = root_policy(account);
    let base = issuer_policy(account, None)?;
    let own = issuer_policy(account, Some(&key.issuer))?;
    let delegation = issuer_policy(account, Some(&format!("{}/delegation", key.issuer)))?;
    let consumers = format!("{}/consumers", delegation.identifier());
    let consumers = Id::new(account.clone(), ResourceKind::Group, &consumers)
        .map_err(|_too_long| ApiError::NOT_FOUND)?;
    let owner_at_root =
        state.resource(&root).map_or_else(|| admin_role(account), |root| root.owner.clone());
    let mut add = |id: &ResourceId, owner: &RoleId, into: &ResourceId| {
        if state.resource(id).is_none() {
            let policy = Some(into.clone());
            changes.push(Event::RoleAdded { role: id.clone(), policy: policy.clone() });
            let (resource, owner) = (id.clone(), owner.clone());
            changes.push(Event::ResourceAdded { resource, owner, policy });
        }
    };
    add(&base, &owner_at_root, &root);
    add(&own, &base, &base);
    add(&delegation, &own, &base);
    add(&consumers, &delegation, &base);
    for privilege in ["read", "use"] {
        changes.push(Event::PermissionAdded {
            key: PermissionKey {
                resource: own.clone(),
                role: consumers.clone(),
                privilege: privilege.to_owned(),
            },
            policy: Some(base.clone()),
        });
    }
    Ok(())
}
