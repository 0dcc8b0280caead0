//! Takes leases in two steps, between which the pipeline verifies the caller again.

use std::collections::BTreeMap;
use std::time::Duration;

use conclave_api_core::credentials::random::unique_id;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::timeline;
use conclave_domain::access::rbac::Permit;
use conclave_domain::model::lease::{
    CREATE_TIMEOUT, Failure, LeaseCommand, LeaseId, LeaseState, LeaseToken, TokenId,
};
use conclave_domain::rules::lease::is_entitled;
use conclave_domain::types::id::ResourceId;
use conclave_domain::types::time::Timestamp;
use conclave_outbound::client::Outage;
use zeroize::Zeroizing;

use super::{delivery, failure, log};
use crate::token_lifetime::Lifetime;

const DATABASE: &str = "the database";
/// Leaves the leader time to record why it gave up.
const WAIT_MAX: Duration = CREATE_TIMEOUT.saturating_add(Duration::from_secs(2));
const KEY_ROTATED: &str =
    "the root key was rotated while the database user was being created; try again";
const ENDED: &str = "the lease expired or was revoked before it could be returned; try again";

/// The credentials of a new lease.
pub(crate) struct DatabaseUser {
    pub(crate) lease_id: String,
    /// Seconds until the lease expires.
    pub(crate) ttl: u32,
    username: String,
    password: Zeroizing<String>,
}

impl DatabaseUser {
    /// The `data` of a response, which is the same in all protocols.
    pub(crate) fn fields(&self) -> BTreeMap<&str, &str> {
        [("username", self.username.as_str()), ("password", self.password.as_str())].into()
    }
}

/// Commits a lease for each variable, and waits until the leader has created the users.
pub(super) async fn request_users(
    call: &mut RequestContext,
    permits: &[Permit],
) -> Result<(), ApiError> {
    call.services.check_takes_writes()?;
    call.begin_waiting()?;
    let mut ids = Vec::with_capacity(permits.len());
    for permit in permits {
        ids.push(commit_lease(call, permit).await?);
    }
    let mut error = None;
    let is_settled = log::wait_until(call, WAIT_MAX, |state| {
        ids.retain(|id| match state.leases().get(*id).map(|lease| &lease.state) {
            Some(LeaseState::Creating) => true,
            Some(LeaseState::Failed { failure, .. }) => {
                error = Some(error_of(failure));
                false
            }
            _ => false,
        });
        ids.is_empty() || error.is_some()
    });
    if !is_settled.await? {
        return Err(error_of(&Failure::TimedOut));
    }
    error.map_or(Ok(()), Err)
}

async fn commit_lease(call: &mut RequestContext, permit: &Permit) -> Result<LeaseId, ApiError> {
    let (id, variable) = (LeaseId(unique_id()?), permit.resource());
    let command = create_command(call, id, variable.clone())?;
    delivery::register(call, variable, id);
    log::commit(call, command).await?.inspect_err(|_| delivery::unregister(call))?;
    Ok(id)
}

fn create_command(
    call: &mut RequestContext,
    id: LeaseId,
    variable: ResourceId,
) -> Result<LeaseCommand, ApiError> {
    let (services, now) = (call.services.clone(), call.now);
    call.with_view(|view, caller| {
        let (state, settings) = (view.state, services.settings());
        let cluster = timeline::id(services.lease_port()?.cluster_id(), state);
        let key_check = services.cipher()?.lease_key_check(state.feature_level());
        let lifetime = Lifetime::of(state, &settings, caller.as_subject());
        let Some(token) = caller.vault_id().filter(|_| lifetime.ends_leases(state, &settings))
        else {
            let token = caller.lease_token(now);
            return Ok(LeaseCommand::Create { id, variable, cluster, token, key_check });
        };
        let time = |seconds: i64| Timestamp(seconds.saturating_mul(1000));
        let parents = caller.parents.iter().flatten().map(|one| TokenId(one.value)).collect();
        let (expires_at, max_expires_at) =
            (time(caller.expires_at), lifetime.latest_expiry(caller).map(time));
        caller.check_password_is_current(state)?;
        let login = caller.login(state);
        let token = (token, LeaseToken { parents, expires_at, max_expires_at, login });
        Ok(LeaseCommand::CreateForToken { id, variable, cluster, token, key_check })
    })
}

/// Derives the password of the user that [`request_users`] has requested for the permitted variable.
pub(super) fn collect_user(
    call: &mut RequestContext,
    permit: &Permit,
) -> Result<DatabaseUser, ApiError> {
    let (variable, ended) = (permit.resource(), || ApiError::unavailable(ENDED));
    let id = delivery::lease_of(call, variable).ok_or_else(ended)?;
    let (cipher, now) = (call.services.cipher()?, call.services.lease_port()?.now());
    let user = call.with_view(|view, _| {
        let lease = view.state.leases().get(id);
        let lease = lease
            .filter(|lease| lease.is_valid(now) && is_entitled(view.state, lease))
            .ok_or_else(ended)?;
        // Rounded, so that the milliseconds since the activation do not turn 3600 into 3599.
        let ttl = (lease.expires_at.since(now) + Duration::from_millis(500)).as_secs().max(1);
        Ok(DatabaseUser {
            lease_id: id.to_text(variable),
            ttl: ttl.try_into().unwrap_or(u32::MAX),
            username: lease.username.clone(),
            password: cipher.lease_password(id, lease).ok_or(ApiError::unavailable(KEY_ROTATED))?,
        })
    })?;
    call.add_audit_detail(variable, "lease", &user.lease_id);
    call.add_audit_detail(variable, "username", &user.username);
    Ok(user)
}

fn error_of(failure: &Failure) -> ApiError {
    match failure {
        Failure::Refused { code, message } => failure::refused(DATABASE, code, message),
        Failure::Unreachable => failure::unreachable(DATABASE, Outage::Failed),
        Failure::TimedOut => failure::unreachable(DATABASE, Outage::TimedOut),
        Failure::KeyRotated => ApiError::unavailable(KEY_ROTATED),
    }
}
