//! Issues the credentials of dynamic variables: all of them, or none.

use std::collections::BTreeMap;
use std::time::Duration;

use conclave_api_core::error::ApiError;
use conclave_api_core::ports::Secret;
use conclave_api_core::request::authorize::require_privilege;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::wire::json;
use conclave_domain::types::id::ResourceId;
use conclave_policy::dynamic::AWS_TTL_MIN;
use http::Method;
use serde::Serialize;

use super::aws::{self, Failure};
use super::create::{self, DatabaseUser};
use super::{failure, variable};

/// The credentials of one variable.
pub(crate) enum Issued {
    Database(DatabaseUser),
    Aws(aws::Session),
}

impl Issued {
    /// The value of the variable in Conjur's API: `{"id", "ttl", "data"}`.
    pub(crate) fn to_value(&self) -> Secret {
        #[derive(Serialize)]
        struct Document<'a> {
            id: &'a str,
            ttl: u32,
            data: BTreeMap<&'a str, &'a str>,
        }
        let document = match self {
            Self::Database(user) => {
                Document { id: &user.lease_id, ttl: user.ttl, data: user.fields() }
            }
            Self::Aws(session) => {
                let mut data = BTreeMap::from([
                    ("access_key_id", session.access_key_id.as_str()),
                    ("secret_access_key", session.secret_access_key.as_str()),
                    ("session_token", session.token.as_str()),
                ]);
                data.extend(session.user.iter().map(|(name, value)| (*name, value.as_str())));
                Document { id: &session.access_key_id, ttl: session.ttl, data }
            }
        };
        Secret::new(std::mem::take(&mut *json::to_zeroizing_vec(&document)))
    }
}

/// Checks `execute` on all variables, and returns their credentials in the same order.
///
/// `None` means that the request has waited for database users. The handler then returns any response: the pipeline
/// discards it, verifies the caller again and repeats the handler, whose second call gets the credentials. If the
/// request fails at any point, its leases are revoked.
pub(crate) async fn issue_all(
    call: &mut RequestContext,
    variables: &[ResourceId],
) -> Result<Option<Vec<Issued>>, ApiError> {
    if variables.is_empty() {
        return Ok(Some(Vec::new()));
    }
    if call.services.is_edge() {
        return Err(call.services.not_at_edge("dynamic secrets"));
    }
    check_intent(call)?;
    let leased = call.with_view(|view, caller| {
        let mut leased = Vec::new();
        for id in variables {
            let permit = require_privilege(view.state, caller.as_subject(), "execute", id)?;
            leased.extend(variable::has_database_issuer(view.state, id).then_some(permit));
        }
        Ok(leased)
    })?;
    if !leased.is_empty() && call.may_wait() {
        Box::pin(create::request_users(call, &leased)).await?;
        return Ok(None);
    }
    let mut issued = Vec::with_capacity(variables.len());
    for id in variables {
        issued.push(match leased.iter().find(|permit| permit.resource() == id) {
            Some(permit) => Issued::Database(create::collect_user(call, permit)?),
            None => Issued::Aws(Box::pin(aws::issue(call, id, None)).await.map_err(sts_error)?),
        });
    }
    Ok(Some(issued))
}

/// As [`issue_all`], for one variable.
pub(crate) async fn issue_one(
    call: &mut RequestContext,
    variable: &ResourceId,
) -> Result<Option<Issued>, ApiError> {
    Ok(issue_all(call, std::slice::from_ref(variable)).await?.and_then(|mut all| all.pop()))
}

/// Issues AWS credentials whose TTL is at most `ttl`.
pub(crate) async fn issue_aws(
    call: &mut RequestContext,
    variable: &ResourceId,
    ttl: Duration,
) -> Result<Issued, ApiError> {
    check_intent(call)?;
    let seconds = u32::try_from(ttl.as_secs()).unwrap_or(u32::MAX);
    if seconds < AWS_TTL_MIN {
        return Err(ApiError::Unprocessable(format!(
            "ttl is {seconds} seconds, which is less than AWS allows; specify at least {AWS_TTL_MIN}"
        )));
    }
    let session = Box::pin(aws::issue(call, variable, Some(seconds))).await.map_err(sts_error)?;
    if session.ttl < seconds {
        call.warn(format!("the requested TTL was capped at {} seconds", session.ttl));
    }
    Ok(Issued::Aws(session))
}

/// Refuses requests that only look at a variable.
fn check_intent(call: &RequestContext) -> Result<(), ApiError> {
    if call.is_from_console() {
        let text = "the web console cannot issue dynamic secrets; use `conclave secret get`";
        return Err(ApiError::Unprocessable(text.to_owned()));
    }
    if ![Method::GET, Method::POST, Method::PUT].contains(&call.method) {
        let text = format!("a {} request cannot issue a dynamic secret; use GET", call.method);
        return Err(ApiError::MethodNotAllowed(text));
    }
    call.refuse_ignored_protections()
}

fn sts_error(failure: Failure) -> ApiError {
    const STS: &str = "AWS STS";
    match failure {
        Failure::Api(error) => error,
        Failure::Refused { code } => {
            failure::refused(STS, &code, "the audit record contains the details")
        }
        Failure::Unreachable(outage) => failure::unreachable(STS, outage),
    }
}
