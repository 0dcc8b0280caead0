//! One request in progress: the caller, the parameters and the audit events.

use std::borrow::Cow;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::sync::Arc;

use axum::body::Body;
use conclave_domain::id::{AccountName, Id, ResourceId, ResourceKind, RoleId};
use conclave_domain::state::State;
use conclave_domain::time::Timestamp;
use http::header::{AUTHORIZATION, HeaderValue};
use http::{HeaderMap, Method, StatusCode};
use rustls::pki_types::CertificateDer;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;
use zeroize::Zeroizing;

use crate::audit::AuditEvent;
use crate::console::session::Session;
use crate::credentials::access_token::{TokenError, VerifiedToken};
use crate::error::ApiError;
use crate::http::limits;
use crate::request::route_info::RouteInfo;
use crate::request::run_to_end::Cancellation;
use crate::services::Services;
use crate::wire::query::Query;

/// Path parameters, decoded.
#[derive(Debug, Clone, Default)]
pub(crate) struct PathParams {
    pub(crate) account: Option<AccountName>,
    pub(crate) kind: Option<ResourceKind>,
    pub(crate) identifier: Option<String>,
    pub(crate) authenticator: Option<String>,
    pub(crate) service: Option<String>,
    pub(crate) login: Option<String>,
    pub(crate) r#type: Option<String>,
    pub(crate) name: Option<String>,
    /// The name of a CA.
    pub(crate) issuer: Option<String>,
    /// A secret in the path.
    pub(crate) token: Option<Zeroizing<String>>,
}

/// One request in progress.
pub(crate) struct RequestContext {
    pub(crate) services: Arc<Services>,
    pub(crate) route: &'static RouteInfo,
    pub(crate) method: Method,
    pub(crate) path: String,
    pub(crate) params: PathParams,
    pub(crate) query: Query,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Option<Body>,
    pub(crate) client_ip: IpAddr,
    /// Address of the other end of the connection: the client, or a proxy in front of it.
    pub(crate) peer_ip: IpAddr,
    /// The client's certificate chain. Only possession of the key is verified, not who issued it.
    pub(crate) certificates: Arc<[CertificateDer<'static>]>,
    pub(crate) request_id: String,
    pub(crate) now: Timestamp,
    pub(crate) deadline: Instant,
    pub(crate) principal: Option<Arc<VerifiedToken>>,
    /// The session, if the request comes from the web console.
    pub(crate) session: Option<Arc<Session>>,
    /// What to record. The handler adds this before it decides.
    pub(crate) audit_events: Vec<AuditEvent>,
    /// The reason for the audit record, where it differs from the error's own.
    pub(crate) audit_reason: Option<Cow<'static, str>>,
    /// Lifetime in seconds of the token being issued, if the authenticator sets one.
    pub(crate) token_lifetime_seconds: Option<u32>,
    /// Groups that the authenticator asserts for the role being logged in; valid while its token
    /// lives.
    pub(crate) token_groups: Vec<RoleId>,
    /// The newest log index that the response depends on.
    pub(crate) log_index: u64,
    /// Its place among the requests in progress. A request that waits for a change gives it up.
    pub(crate) permit: Option<OwnedSemaphorePermit>,
    /// Set for requests that continue after their client has disconnected.
    pub(crate) cancellation: Option<Cancellation>,
}

impl RequestContext {
    /// The caller, by its token.
    pub(crate) fn caller(&self) -> Result<&Arc<VerifiedToken>, ApiError> {
        self.principal.as_ref().ok_or_else(|| TokenError::Missing.into())
    }

    /// The caller's role id for audit records; empty without a token or a session.
    pub(crate) fn user(&self) -> String {
        let role = self.principal.as_ref().map(|caller| &caller.role_text);
        role.or(self.session.as_ref().map(|session| &session.role)).cloned().unwrap_or_default()
    }

    /// The account in the path.
    pub(crate) fn account(&self) -> Result<&AccountName, ApiError> {
        self.params.account.as_ref().ok_or(ApiError::NOT_FOUND)
    }

    /// The resource id in the path.
    pub(crate) fn id(&self) -> Result<ResourceId, ApiError> {
        match (&self.params.account, self.params.kind, &self.params.identifier) {
            (Some(account), Some(kind), Some(identifier)) => {
                Id::new(account.clone(), kind, identifier).map_err(|_too_long| ApiError::NOT_FOUND)
            }
            _ => Err(ApiError::NOT_FOUND),
        }
    }

    /// One header as text; `None` when it is missing or not visible ASCII.
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// A query parameter that is a whole number in a range.
    pub(crate) fn number(
        &self,
        name: &str,
        range: RangeInclusive<u32>,
    ) -> Result<Option<u32>, ApiError> {
        let Some(text) = self.query.non_blank(name) else { return Ok(None) };
        let number = text.trim().parse().ok().filter(|number| range.contains(number));
        number.map(Some).ok_or_else(|| {
            let (min, max) = range.into_inner();
            ApiError::InvalidArgument(format!(
                "'{name}' is {text:?}: write a number from {min} to {max}"
            ))
        })
    }

    /// The `Authorization` header.
    pub(crate) fn authorization(&self) -> Option<&[u8]> {
        self.headers.get(AUTHORIZATION).map(HeaderValue::as_bytes)
    }

    /// Reads the whole body into memory that is zeroized on drop.
    pub(crate) async fn take_body(
        &mut self,
        bytes_max: usize,
    ) -> Result<Zeroizing<Vec<u8>>, ApiError> {
        let time_max = self.services.settings().body_time_max;
        match self.body.take() {
            Some(body) if http_body::Body::size_hint(&body).lower() > bytes_max as u64 => {
                limits::discard_body(body, &self.headers).await;
                Err(ApiError::BodyTooLarge { bytes_max })
            }
            Some(body) => limits::read_body(body, bytes_max, time_max).await,
            None => Ok(Zeroizing::default()),
        }
    }

    /// Before a request waits for a change: it gives up its place among the requests in progress.
    pub(crate) fn begin_waiting(&mut self) -> Result<OwnedSemaphorePermit, ApiError> {
        self.permit = None;
        self.services.waiting.clone().try_acquire_owned().map_err(|_full| {
            ApiError::Plain(
                StatusCode::TOO_MANY_REQUESTS,
                "too many requests wait for changes".to_owned(),
            )
        })
    }

    /// Adds an audit event. Call this before deciding, so that errors are recorded too.
    pub(crate) fn add_audit_event(
        &mut self,
        message_id: &'static str,
        operation: &'static str,
        subject: Vec<(Cow<'static, str>, String)>,
        success_message: String,
        failure_message: String,
    ) {
        let user = Some(self.user());
        self.audit_events.push(AuditEvent {
            message_id,
            operation: operation.into(),
            user,
            subject,
            success_message,
            failure_message,
            ..AuditEvent::default()
        });
    }
}

/// Checks that the caller still exists: its account's signing key and its role.
pub(crate) fn check_caller_is_active(
    state: &State,
    caller: &VerifiedToken,
) -> Result<(), ApiError> {
    if !caller.is_signing_key_active(state) {
        return Err(TokenError::Invalid.into());
    }
    check_role_exists(state, &caller.role)
}

/// A valid token of a deleted role has no rights.
fn check_role_exists(state: &State, role: &RoleId) -> Result<(), ApiError> {
    if state.role(role).is_some() { Ok(()) } else { Err(ApiError::FORBIDDEN) }
}
