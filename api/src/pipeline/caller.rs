//! Establishes the view of a request and its caller, in that order.

use conclave_api_core::credentials::access_token::TokenError;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::credential::Credential;
use conclave_api_core::request::route_info::{Access, Auth, Barrier};
use conclave_authn::{Denied, Registry, Verifier};
use http::StatusCode;

use super::entry::Entry;
use crate::dynamic::variable::is_lease_request;

/// The credential of a request. It may be missing only if the route allows that.
pub(super) async fn find_credential(
    call: &mut RequestContext,
    entry: Entry,
) -> Result<Option<Credential>, ApiError> {
    let credential = entry.protocol.credential(call).await?;
    if credential.is_none() && entry.auth == Auth::Token {
        return Err(refusal(call, ApiError::from(TokenError::Missing).into()));
    }
    call.progress.is_from_console = matches!(credential, Some(Credential::Session(_)));
    Ok(credential)
}

/// Passes the barrier, fixes the view, and verifies the credential against that view.
pub(super) async fn establish(
    call: &mut RequestContext,
    entry: Entry,
    credential: Option<&Credential>,
    logins: &Registry,
) -> Result<(), ApiError> {
    call.principal = None;
    if let Err(error) = pass_barrier(call, entry, credential).await {
        call.progress.claimed_role = credential.and_then(|one| Verifier::signed_role(call, one));
        return Err(error);
    }
    let Some(credential) = credential else { return Ok(()) };
    let failure_key = credential.failure_key();
    let (failures, from) = (&call.services.login_failures, call.client_ip);
    if let Some(retry_after) =
        failure_key.as_ref().and_then(|key| failures.retry_after(from, key, call.now))
    {
        return Err(ApiError::TooManyFailures { retry_after });
    }
    let mut verdict = logins.verifier.verify(call, credential).await;
    if let Err(denied) = &verdict
        && is_refusal(&denied.refusal)
    {
        if let Some(key) = &failure_key {
            call.services.login_failures.record_failure(from, key, call.now);
        }
        if may_be_outdated(call, credential, denied) {
            // Some clients give up for an hour after a refusal, so it has to be confirmed.
            call.progress.claimed_role = denied.claimed_role.as_deref().cloned();
            if call.method.is_safe() {
                call.linearizable_barrier().await?;
            } else {
                call.barrier_across_election().await?;
            }
            verdict = logins.verifier.verify(call, credential).await;
        }
    }
    // An access token from a session key can be revoked, which the log does not check.
    if verdict.as_ref().is_ok_and(|(caller, _)| caller.parents.is_some())
        && is_unconfirmed_write(call)
    {
        call.write_barrier().await?;
        verdict = logins.verifier.verify(call, credential).await;
    }
    let (caller, conditions) = verdict.map_err(|denied| refusal(call, denied))?;
    call.principal = Some(caller);
    call.progress.conditions = conditions;
    call.progress.is_caller_checked = true;
    Ok(())
}

async fn pass_barrier(
    call: &mut RequestContext,
    entry: Entry,
    credential: Option<&Credential>,
) -> Result<(), ApiError> {
    // Open routes describe this node as it is now, so they never wait for an index.
    if entry.route.auth != Auth::Open {
        call.wait_for_requested_index().await?;
    }
    match (entry.route.access, entry.route.barrier) {
        (_, Barrier::Local) => {}
        _ if is_lease_request(call) && call.services.check_takes_writes().is_ok() => {
            call.lease_barrier().await?;
        }
        (Access::Write, Barrier::Deferred) if call.defer_barrier() => {}
        // The log decides about a write again, with the caller's role and permissions of that moment.
        // It does not see the credential, so a barrier is needed if that can be revoked, or if this node may
        // have missed the replacement of the token-signing key.
        (Access::Write, _) => {
            let is_revocable = !credential.is_some_and(Credential::is_access_token);
            if (is_revocable || !call.is_in_sync()) && call.services.check_takes_writes().is_ok() {
                call.write_barrier().await?;
            }
        }
        (_, Barrier::Strict | Barrier::Deferred) => call.read_barrier().await?,
        (_, Barrier::BestEffort) => call.best_effort_barrier().await?,
    }
    call.fix_view();
    Ok(())
}

fn is_unconfirmed_write(call: &RequestContext) -> bool {
    call.route.access == Access::Write
        && call.route.barrier != Barrier::Local
        && !call.is_view_confirmed()
        && call.services.check_takes_writes().is_ok()
}

fn is_refusal(error: &ApiError) -> bool {
    matches!(error, ApiError::Acme { .. })
        || matches!(error.status(), StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN)
}

/// Whether the credential may be refused only because the view lacks a recent change.
fn may_be_outdated(call: &RequestContext, credential: &Credential, denied: &Denied) -> bool {
    let is_forged = credential.is_access_token() && denied.claimed_role.is_none();
    let is_write = call.route.access == Access::Write && call.services.check_takes_writes().is_ok();
    !call.is_view_confirmed()
        && !is_forged
        && !call.services.is_edge()
        && (is_write || call.route.barrier == Barrier::BestEffort)
}

fn refusal(call: &mut RequestContext, denied: Denied) -> ApiError {
    let Denied { refusal, reason, claimed_role } = denied;
    call.progress.claimed_role = claimed_role.map(|role| *role);
    if is_refusal(&refusal) {
        return ApiError::credential(refusal, reason);
    }
    call.audit_reason = Some(reason);
    refusal
}
