//! `authn-iam`: logs in AWS roles. A client signs a request "who am I" to the AWS Security Token
//! Service (STS); this node sends it, and the response names the client's AWS account and role.
//!
//! The login names the host. It lists its principals in an annotation, or else its ID ends in that account and role.

mod principal;
pub(crate) mod sigv4;

use std::sync::Arc;

use conclave_api_core::authenticator_names::host_of_vault_role;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::settings::Clouds;
use conclave_domain::model::annotation::value::aws_principals;
use conclave_domain::model::annotation::{IAM_PRINCIPALS, IAM_SERVER_ID};
use conclave_domain::rules::host_factory::permitted_annotation;
use conclave_domain::types::id::{ResourceId, RoleId};
use conclave_outbound::client::{OutboundClient, OutboundError, Target};
use futures::future::BoxFuture;
use http::HeaderMap;
use http::header::{CONTENT_LENGTH, CONTENT_TYPE, HOST, HeaderValue};
use serde_json::Value;
use tokio::sync::Semaphore;

use crate::attempt::{Attempt, AuthnOutcome, Denied, StatusError, host_from_login};
use crate::authenticator::Authenticator;
use crate::iam::principal::Principal;
use crate::iam::sigv4::{
    POST_SIGNED_HEADERS, SERVER_ID, SignedPost, SignedRequest, extra_headers, is_account_id,
    is_role_name, parse_endpoint,
};
use crate::variables::Variables;

const NAME: &str = "authn-iam";
const VARIABLES: [&str; 1] = ["optional-signed-headers"];
/// Largest body that is read, in bytes; a session token has about 1 to 2 KB.
const BODY_BYTES_MAX: usize = 16 << 10;
/// Largest response of STS that is read, in bytes.
const RESPONSE_BYTES_MAX: usize = 64 << 10;
/// Concurrent requests to STS; further ones get a 503.
const REQUESTS_MAX: usize = 128;
/// The only request that is sent. If the client signed another one, the signature does not match.
const GET_CALLER_IDENTITY: &str = "/?Action=GetCallerIdentity&Version=2011-06-15";
const FORM: HeaderValue = HeaderValue::from_static("application/x-www-form-urlencoded");
/// The variable with the endpoint for the status check.
const STATUS_HOST: &str = "status-host";
/// Its default.
const GLOBAL_ENDPOINT: &str = "sts.amazonaws.com";

pub(crate) struct IamAuthenticator {
    outbound: Arc<OutboundClient>,
    /// Called instead of the endpoints of AWS.
    endpoint_override: Option<String>,
    authorities: Option<String>,
    permits: Semaphore,
}

impl IamAuthenticator {
    pub(crate) fn new(outbound: Arc<OutboundClient>, clouds: &Clouds) -> Self {
        Self {
            outbound,
            endpoint_override: clouds.sts_uri.clone(),
            authorities: clouds.authorities.clone(),
            permits: Semaphore::new(REQUESTS_MAX),
        }
    }

    /// Sends the request for an endpoint. The `Host` header names it, wherever the request is sent.
    async fn get_caller_identity(
        &self,
        host: &str,
        mut headers: HeaderMap,
        post: Option<SignedPost>,
    ) -> Result<bytes::Bytes, OutboundError> {
        let name = host.parse().map_err(|_| OutboundError::Url("its host is not valid"))?;
        headers.insert(HOST, name);
        let base = match &self.endpoint_override {
            Some(uri) => uri.trim_end_matches('/').to_owned(),
            None => format!("https://{host}"),
        };
        let path = if post.is_some() { "/" } else { GET_CALLER_IDENTITY };
        let target = Target::parse(&format!("{base}{path}"))?;
        if post.is_some() {
            headers.entry(CONTENT_TYPE).or_insert(FORM);
        }
        let body = post.map(|SignedPost(body)| body.into());
        self.outbound
            .request(&target, headers, body, self.authorities.as_deref(), RESPONSE_BYTES_MAX)
            .await
    }

    /// Checks that STS can be reached. That it refuses an unsigned request shows this.
    async fn check_status(
        &self,
        call: &mut RequestContext,
        webservice: &ResourceId,
    ) -> Result<(), StatusError> {
        extra_signed_headers(call, webservice)?;
        let host = status_host(call, webservice)?;
        match self.get_caller_identity(&host, HeaderMap::new(), None).await {
            Err(error) if !is_refusal(&error) => Err(Denied::new(sts_error(&error)).into()),
            Ok(_) | Err(_) => Ok(()),
        }
    }

    async fn check(&self, call: &mut RequestContext, attempt: &Attempt) -> Result<RoleId, Denied> {
        let (webservice, post) = (attempt.webservice()?, call.extensions.remove::<SignedPost>());
        // Vault's clients may omit the role, which then has the name of their principal.
        let named = if attempt.login.is_none() && post.is_some() {
            None
        } else {
            let login = attempt.login.as_deref().unwrap_or_default();
            let host = host_from_login(attempt.account()?, login)?;
            Some((allowed_principals(call, attempt, &host, post)?, host))
        };
        let principal =
            self.identify(call, &webservice, post).await.map_err(|denied| match &named {
                Some((_, host)) => denied.for_role(host),
                None => denied,
            })?;
        let (allowed, host) = if let Some(named) = named {
            named
        } else {
            let host =
                principal.as_ref().and_then(|one| host_of_vault_role(&webservice, one.name()));
            let host = host.ok_or_else(|| Denied::new(NO_ROLE))?;
            (allowed_principals(call, attempt, &host, post)?, host)
        };
        let reason = match (principal, allowed) {
            (Some(one), Allowed::Listed(patterns))
                if patterns.iter().any(|pattern| one.matches(pattern)) =>
            {
                return Ok(host);
            }
            (Some(one), Allowed::RoleInId(role)) if one.role() == Some(role.as_str()) => {
                return Ok(host);
            }
            (_, Allowed::Listed(_)) => {
                "CONJ00063E The client is not among the host's AWS principals"
            }
            (Some(one), Allowed::RoleInId(_)) if one.role().is_some() => {
                "CONJ00063E The client's AWS role does not match the host ID"
            }
            (_, Allowed::RoleInId(_)) => NO_ROLE,
        };
        Err(Denied::new(reason).for_role(&host))
    }

    /// Asks STS who has signed the request; `None` if that is neither a role nor an IAM user.
    async fn identify(
        &self,
        call: &mut RequestContext,
        webservice: &ResourceId,
        post: Option<SignedPost>,
    ) -> Result<Option<Principal>, Denied> {
        let invalid =
            |reason: &str| Denied::new(format!("CONJ00018E Invalid AWS headers: {reason}"));
        let server_id =
            annotation(call, webservice, IAM_SERVER_ID)?.filter(|id| !id.trim().is_empty());
        let mut extra = extra_signed_headers(call, webservice)?;
        extra.extend(post.into_iter().flat_map(|_| POST_SIGNED_HEADERS));
        extra.extend((post.is_some() || server_id.is_some()).then_some(SERVER_ID));
        let body = match call.take_body(BODY_BYTES_MAX).await {
            Ok(body) => body,
            Err(ApiError::BodyTooLarge { .. }) => return Err(invalid("too long")),
            Err(refusal) => return Err(refusal.into()),
        };
        let request = SignedRequest::parse(&body, &extra, call.now).map_err(invalid)?;
        if server_id.is_some_and(|id| {
            request.headers.get(SERVER_ID).is_none_or(|signed| signed != id.trim())
        }) {
            return Err(invalid(
                "X-Vault-AWS-IAM-Server-ID is not signed, or names another server",
            ));
        }
        if let Some((SignedPost(body), length)) = post.zip(request.headers.get(CONTENT_LENGTH))
            && *length != HeaderValue::from(body.len())
        {
            return Err(invalid("content-length does not match the body"));
        }
        let answer = {
            let _permit = self.permits.try_acquire().map_err(|_| Denied::overloaded("STS"))?;
            self.get_caller_identity(&request.host, request.headers, post).await
        };
        let arn = parse_caller_arn(&answer.map_err(|error| denied_by_sts(&error))?)
            .ok_or_else(|| Denied::new("CONJ00063E STS sent an invalid response"))?;
        Ok(Principal::parse(&arn, request.partition))
    }
}

/// Who can log in as a host.
enum Allowed {
    Listed(Vec<String>),
    /// `ACCOUNT:role/NAME`, in any partition.
    RoleInId(String),
}

fn allowed_principals(
    call: &mut RequestContext,
    attempt: &Attempt,
    host: &RoleId,
    post: Option<SignedPost>,
) -> Result<Allowed, Denied> {
    let name = IAM_PRINCIPALS.replace("SERVICE", attempt.service.as_deref().unwrap_or_default());
    if annotation(call, host, &name)?.is_some() {
        let listed = call.with_unauthenticated_view(|view| {
            Ok(permitted_annotation(view.state, host, &name).and_then(aws_principals))
        })?;
        return listed.map(Allowed::Listed).ok_or_else(|| {
            let problem = "is not a JSON array of ARNs, or the host's factory does not allow it";
            Denied::new(format!("CONJ00063E '{name}' {problem}")).for_role(host)
        });
    }
    // Another Vault could replay the logins that it receives, so a host accepts such requests only by choice.
    if post.is_some() {
        let reason =
            format!("CONJ00063E A login through Vault's API requires the annotation '{name}'");
        return Err(Denied::new(reason).for_role(host));
    }
    let mut parts = host.identifier().rsplit('/');
    match (parts.next(), parts.next()) {
        (Some(role), Some(account)) if is_account_id(account) && is_role_name(role) => {
            Ok(Allowed::RoleInId(format!("{account}:role/{role}")))
        }
        _ => Err(Denied::new(INVALID_HOST_ID).for_role(host)),
    }
}

fn annotation(
    call: &mut RequestContext,
    id: &ResourceId,
    name: &str,
) -> Result<Option<String>, ApiError> {
    call.with_unauthenticated_view(|view| {
        Ok(view.state.annotation(id, name).map(|found| found.value.clone()))
    })
}

impl Authenticator for IamAuthenticator {
    fn name(&self) -> &'static str {
        NAME
    }

    fn authenticate<'a>(
        &'a self,
        call: &'a mut RequestContext,
        attempt: &'a Attempt,
    ) -> BoxFuture<'a, AuthnOutcome> {
        Box::pin(async move {
            if attempt.service.is_none() {
                return AuthnOutcome::NotHandled;
            }
            AuthnOutcome::from(self.check(call, attempt).await)
        })
    }

    fn status<'a>(
        &'a self,
        call: &'a mut RequestContext,
        webservice: &'a ResourceId,
    ) -> BoxFuture<'a, Result<(), StatusError>> {
        Box::pin(self.check_status(call, webservice))
    }
}

const NO_ROLE: &str =
    "CONJ00063E The client has no AWS role, or uses the access keys of an IAM user";
const INVALID_HOST_ID: &str =
    "CONJ00063E The host ID must end with an AWS account ID and a role name";

/// Headers that clients of a service may sign in addition to the default ones.
fn extra_signed_headers(
    call: &mut RequestContext,
    webservice: &ResourceId,
) -> Result<Vec<http::header::HeaderName>, Denied> {
    let variables = Variables::read(call, webservice, &VARIABLES)?;
    let list = variables.optional(VARIABLES[0])?.unwrap_or_default();
    extra_headers(list).map_err(|reason| {
        Denied::new(format!("CONJ00079E '{}' cannot be used: {reason}", VARIABLES[0]))
    })
}

fn sts_error(error: &OutboundError) -> String {
    format!("CONJ00063E The request to STS failed: {error}")
}

/// Tells a rejected signature from a failed request.
fn denied_by_sts(error: &OutboundError) -> Denied {
    if is_refusal(error) {
        Denied::new(format!("CONJ00063E STS rejected the signature: {error}"))
    } else {
        Denied::new(sts_error(error)).or_outage(error.outage())
    }
}

fn is_refusal(error: &OutboundError) -> bool {
    error.outage().is_none()
        && matches!(error, OutboundError::Status(status) | OutboundError::OAuth(status, _) if status.is_client_error())
}

/// The endpoint for the status check. Each partition has its own, and a node may be unable to reach the others.
fn status_host(call: &mut RequestContext, webservice: &ResourceId) -> Result<String, Denied> {
    let variables = Variables::read(call, webservice, &[STATUS_HOST])?;
    let host = variables.optional(STATUS_HOST)?.map_or(GLOBAL_ENDPOINT, str::trim);
    if parse_endpoint(host).is_none() {
        return Err(Denied::new(format!(
            "CONJ00079E '{STATUS_HOST}' cannot be used: {host:?} is not an STS endpoint; specify \
             a host name such as sts.us-gov-west-1.amazonaws.com"
        )));
    }
    Ok(host.to_owned())
}

/// The client's ARN in the response, whose account must match.
fn parse_caller_arn(answer: &[u8]) -> Option<String> {
    let answer: Value = serde_json::from_slice(answer).ok()?;
    let result = answer.get("GetCallerIdentityResponse")?.get("GetCallerIdentityResult")?;
    let account = result.get("Account")?.as_str()?;
    let arn = result.get("Arn")?.as_str()?;
    (arn.split(':').nth(4) == Some(account)).then(|| arn.to_owned())
}
