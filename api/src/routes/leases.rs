//! `/leases…` and `/lease-issuers…`: leases for the command line and the console.

use conclave_api_core::audit::filter::{matches_id, widen_to_folder};
use conclave_api_core::error::ApiError;
use conclave_api_core::leases::LeaseJobError;
use conclave_api_core::request::authorize::require_privilege;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_types::leases::{Lease, LeaseList, RevokedLeases};
use conclave_domain::access::rbac::is_allowed;
use conclave_domain::model::issuer::issuer_policy;
use conclave_domain::model::lease::LeaseId;
use conclave_domain::model::records::IssuerKey;
use conclave_domain::rules::lease::DatabaseIssuer;
use conclave_domain::types::id::AccountName;
use http::StatusCode;

use crate::dynamic::leases;
use crate::dynamic::revoke::{Mode, Revocation};

const PAGE_DEFAULT: u32 = 100;
const PAGE_MAX: u32 = 1000;

pub(crate) async fn list(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    own_account(call)?;
    let limit = call.number("limit", 1..=PAGE_MAX)?.unwrap_or(PAGE_DEFAULT) as usize;
    let [prefix, mut variable, issuer, after] = ["prefix", "variable", "issuer", "after"]
        .map(|name| call.query.non_blank(name).map(str::to_owned));
    if let Some(after) =
        after.as_ref().filter(|id| !id.contains('/') || LeaseId::parse(id).is_none())
    {
        return Err(ApiError::InvalidArgument(format!(
            "'after' must be a lease ID, got {after:?}"
        )));
    }
    let now = call.services.lease_port()?.now();
    call.with_view(|view, caller| {
        widen_to_folder(view.state, Some(&caller.account), &mut variable);
        let mut found =
            leases::list(view.state, caller, &prefix.unwrap_or_default(), after.as_deref())
                .filter(|(_, lease)| {
                    variable.as_ref().is_none_or(|id| matches_id(&lease.variable.to_text(), id))
                })
                .filter(|(_, lease)| issuer.as_ref().is_none_or(|name| *name == lease.issuer))
                .map(|(id, lease)| leases::describe(view.state, id, lease, now));
        let leases: Vec<_> = found.by_ref().take(limit).collect();
        let next = found.next().and(leases.last()).map(|last| last.id.clone());
        Ok(ApiResponse::json(&LeaseList { leases, next }))
    })
}

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let id = id_in_path(call)?;
    let lease = leases::look_up(call, &id)?;
    respond(call, id, lease)
}

pub(crate) async fn renew(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let id = id_in_path(call)?;
    let increment = call.number("increment", 0..=u32::MAX)?.unwrap_or(0);
    let lease = leases::renew(call, &id, increment).await?;
    respond(call, id, lease)
}

pub(crate) async fn revoke(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let target = id_in_path(call)?;
    let (mode, status) = match (call.boolean("forget")?, call.boolean("async")?) {
        (true, _) => (Mode::Forget, StatusCode::OK),
        (false, true) => (Mode::Queue, StatusCode::ACCEPTED),
        (false, false) => (Mode::Wait, StatusCode::OK),
    };
    let revocation = Revocation { target: &target, is_prefix: call.boolean("prefix")?, mode };
    Ok(ApiResponse::json(&RevokedLeases { count: revocation.run(call).await? }).status(status))
}

/// The status of the database issuers on whose policy the caller has `read`.
pub(crate) async fn list_issuers(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let account = own_account(call)?;
    let mut issuers =
        call.services.lease_port()?.issuers(account.clone()).await.map_err(job_error)?;
    call.with_view(|view, caller| {
        issuers.retain(|status| {
            let policy =
                issuer_policy(&IssuerKey { account: account.clone(), issuer: status.name.clone() });
            policy
                .is_some_and(|policy| is_allowed(view.state, caller.as_subject(), "read", &policy))
        });
        Ok(ApiResponse::json(&issuers))
    })
}

pub(crate) async fn sweep(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let key = IssuerKey {
        account: own_account(call)?,
        issuer: call.params.name.clone().unwrap_or_default(),
    };
    let missing = || ApiError::IssuerMissing { id: key.issuer.clone() };
    let (policy, all, user) =
        (issuer_policy(&key).ok_or_else(missing)?, call.boolean("all")?, call.user());
    call.add_audit_event(
        "lease",
        "sweep",
        vec![("resource".into(), policy.to_text()), ("all".into(), all.to_string())],
        format!("{user} swept the database users of {policy}"),
        format!("{user} tried to sweep the database users of {policy}"),
    );
    call.with_view(|view, caller| {
        let _permit = require_privilege(view.state, caller.as_subject(), "update", &policy)?;
        DatabaseIssuer::of(view.state, &key).ok_or_else(missing)
    })?;
    call.refuse_ignored_input().await?;
    call.release_view();
    let result = call.services.lease_port()?.sweep(key.account, key.issuer, all).await;
    Ok(ApiResponse::json(&result.map_err(job_error)?))
}

fn own_account(call: &RequestContext) -> Result<AccountName, ApiError> {
    let account = call.account()?;
    if *account == call.caller()?.account { Ok(account.clone()) } else { Err(ApiError::FORBIDDEN) }
}

fn id_in_path(call: &RequestContext) -> Result<String, ApiError> {
    own_account(call)?;
    call.params.identifier.clone().ok_or(ApiError::NOT_FOUND)
}

fn respond(
    call: &RequestContext,
    identifier: String,
    lease: Option<Lease>,
) -> Result<ApiResponse, ApiError> {
    let (kind, account) = ("lease".to_owned(), call.account()?.to_string());
    lease.map(|lease| ApiResponse::json(&lease)).ok_or(ApiError::RecordMissing {
        kind,
        account,
        identifier,
    })
}

fn job_error(error: LeaseJobError) -> ApiError {
    match error {
        LeaseJobError::Unavailable(reason) => ApiError::unavailable(reason),
        LeaseJobError::Database(reason) => ApiError::Plain(StatusCode::BAD_GATEWAY, reason),
    }
}
