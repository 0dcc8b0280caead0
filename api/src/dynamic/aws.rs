//! Obtains temporary credentials from the AWS Security Token Service (STS) with an issuer's access key. They have no
//! lease and no log entry, so any member can issue them.

use conclave_api_core::error::ApiError;
use conclave_api_core::ports::{Cipher, View};
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::secret_value::open_issuer_field;
use conclave_api_core::services::Services;
use conclave_domain::access::rbac::{self, Permit};
use conclave_domain::types::id::{ResourceId, RoleId};
use conclave_outbound::aws_xml;
use conclave_outbound::client::server_call::ServerCall;
use conclave_outbound::client::{Outage, OutboundError};
use conclave_outbound::sigv4::{Credentials, Signer};
use conclave_policy::dynamic::{AwsMethod, aws_issuer_of};
use http::header::{ACCEPT, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use tokio::time::{Instant, timeout};
use zeroize::Zeroizing;

use super::aws_request::StsRequest;

const INVALID_RESPONSE: OutboundError =
    OutboundError::InvalidResponse("the response is not a valid STS response");
/// Most characters of an error code, and of a message, that are taken from STS.
const CODE_LENGTH_MAX: usize = 64;
const MESSAGE_LENGTH_MAX: usize = 500;

/// Temporary credentials.
pub(crate) struct Session {
    /// Their lifetime in seconds.
    pub(crate) ttl: u32,
    pub(crate) access_key_id: String,
    pub(crate) secret_access_key: Zeroizing<String>,
    pub(crate) token: Zeroizing<String>,
    /// The ID and the ARN of the AWS user, under the names of Conjur's fields.
    pub(crate) user: [(&'static str, String); 2],
}

/// Why there are no credentials. The details can contain addresses, so only the audit record has them.
pub(crate) enum Failure {
    /// STS was not called.
    Api(ApiError),
    /// STS returned an error, such as `AccessDenied`.
    Refused { code: String },
    /// There was no valid response.
    Unreachable(Outage),
}

/// Checks `execute` on the variable and calls STS. Adds the session name and the key ID to the request's audit event
/// whose `resource` is the variable.
pub(crate) async fn issue(
    call: &mut RequestContext,
    variable: &ResourceId,
    requested_ttl: Option<u32>,
) -> Result<Session, Failure> {
    let services = call.services.clone();
    let prepared = call.with_view(|view, caller| {
        let permit = rbac::authorize(view.state, caller.as_subject(), "execute", variable);
        prepare(
            view,
            &*services.cipher()?,
            &permit.map_err(|_| ApiError::FORBIDDEN)?,
            &caller.role,
            requested_ttl,
        )
    });
    let (request, credentials) = prepared.map_err(Failure::Api)?;
    call.add_audit_detail(variable, "session_name", &request.session_name);
    let time_left = call.deadline.saturating_duration_since(Instant::now());
    let reply = timeout(time_left, send(&services, &request, credentials)).await;
    let (failure, reason) = match reply.unwrap_or(Err(OutboundError::Timeout(time_left))) {
        Ok(Reply::Issued(session)) => {
            call.add_audit_detail(variable, "access_key_id", &session.access_key_id);
            return Ok(session);
        }
        Ok(Reply::Error { code, message }) => {
            let reason = format!("STS returned {code}: {message}");
            (Failure::Refused { code }, reason)
        }
        Err(OutboundError::Rehearsal(blocked)) => {
            (Failure::Api(blocked.into()), blocked.to_string())
        }
        Err(error) => {
            let outage = error.outage().unwrap_or(Outage::Failed);
            (Failure::Unreachable(outage), format!("the request to STS failed: {error}"))
        }
    };
    call.audit_reason = Some(reason.into());
    Err(failure)
}

fn prepare(
    view: &View<'_>,
    cipher: &Cipher,
    permit: &Permit,
    caller: &RoleId,
    requested_ttl: Option<u32>,
) -> Result<(StsRequest, Credentials), ApiError> {
    let variable = permit.resource();
    let unusable = |reason: &str| {
        ApiError::Unprocessable(format!(
            "Cannot issue credentials for variable '{}': {reason}",
            variable.identifier()
        ))
    };
    let (key, issuer) =
        aws_issuer_of(view.state, variable).ok_or_else(|| unusable("its issuer does not exist"))?;
    let request = StsRequest::new(view.state, variable, issuer, caller, requested_ttl)
        .map_err(|reason| unusable(&reason))?;
    let field = |name| {
        let value = open_issuer_field(view, cipher, permit, &key, name)?;
        let text = value.as_ref().and_then(|value| str::from_utf8(value.expose_secret()).ok());
        text.map(|text| Zeroizing::new(text.trim().to_owned())).ok_or_else(|| {
            unusable(&format!(
                "the variable that stores the {name} of issuer '{}' is empty or not found",
                key.issuer
            ))
        })
    };
    let (key_id, secret) = (field("access_key_id")?, field("secret_access_key")?);
    Ok((request, Credentials { key_id, secret, session_token: None }))
}

enum Reply {
    Issued(Session),
    Error { code: String, message: String },
}

async fn send(
    services: &Services,
    request: &StsRequest,
    credentials: Credentials,
) -> Result<Reply, OutboundError> {
    let clouds = services.settings().clouds.clone();
    let mut call = ServerCall {
        method: Method::POST,
        url: clouds.sts_uri.unwrap_or_else(|| format!("https://{}", request.host)),
        headers: HeaderMap::from_iter([
            (ACCEPT, HeaderValue::from_static("text/xml")),
            (CONTENT_TYPE, HeaderValue::from_static("application/x-www-form-urlencoded")),
        ]),
        body: request.form.clone().into(),
        ca_pem: clouds.authorities,
        client_certificate: None,
        server_name: None,
    };
    let signer = Signer { credentials, region: request.region.clone(), service: "sts" };
    signer.sign(&mut call, services.clock.now())?;
    let (status, body) = services.outbound.call_server(call).await?;
    let body = Zeroizing::new(Vec::from(body));
    let xml = str::from_utf8(&body).unwrap_or_default();
    let status = StatusCode::from_u16(status).map_err(|_| INVALID_RESPONSE)?;
    if status == StatusCode::OK {
        return parse_session(xml, request).map(Reply::Issued).ok_or(INVALID_RESPONSE);
    }
    let error = OutboundError::from_response(status, &body);
    if status.is_client_error() && error.outage().is_none() {
        return parse_error(xml).ok_or(INVALID_RESPONSE);
    }
    Err(error)
}

fn parse_session(xml: &str, request: &StsRequest) -> Option<Session> {
    let text = |name| aws_xml::text(xml, name).filter(|text| !text.is_empty());
    let (id_element, id_field, arn_field) = match request.method {
        AwsMethod::AssumeRole => ("AssumedRoleId", "assumed_role_user_id", "assumed_role_user_arn"),
        AwsMethod::FederationToken => {
            ("FederatedUserId", "federated_user_id", "federated_user_arn")
        }
    };
    Some(Session {
        ttl: request.ttl,
        access_key_id: text("AccessKeyId")?,
        secret_access_key: text("SecretAccessKey")?.into(),
        token: text("SessionToken")?.into(),
        user: [(id_field, text(id_element)?), (arn_field, text("Arn")?)],
    })
}

fn parse_error(xml: &str) -> Option<Reply> {
    let code = aws_xml::text(xml, "Code")?;
    let is_code =
        code.len() <= CODE_LENGTH_MAX && code.bytes().all(|byte| byte.is_ascii_alphanumeric());
    let message = aws_xml::text(xml, "Message").unwrap_or_default();
    is_code
        .then(|| Reply::Error { code, message: message.chars().take(MESSAGE_LENGTH_MAX).collect() })
}
