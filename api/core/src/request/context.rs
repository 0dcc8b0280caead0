//! One request in progress: the caller, the parameters and the audit events.

use std::borrow::Cow;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::sync::Arc;

use axum::body::Body;
use conclave_domain::types::digest::sha256;
use conclave_domain::types::id::{AccountName, Id, ResourceId, ResourceKind, RoleId};
use conclave_domain::types::time::Timestamp;
use http::header::{AUTHORIZATION, HeaderValue};
use http::{Extensions, HeaderMap, Method};
use rustls::pki_types::CertificateDer;
use tokio::time::Instant;
use zeroize::Zeroizing;

use crate::audit::AuditEvent;
use crate::capacity::{Client, Share};
use crate::credentials::access_token::{TokenError, VerifiedToken};
use crate::error::ApiError;
use crate::http::limits;
use crate::ports::StateVersion;
use crate::request::credential::Conditions;
use crate::request::deferred_barrier::{Attempt, DeferredBarrier};
use crate::request::route_info::{Access, RouteInfo};
use crate::request::run_to_end::Cancellation;
use crate::services::Services;
use crate::wire::path::canonical;
use crate::wire::query::Query;
use crate::wire::unread::UnreadFields;

/// Path parameters, decoded.
#[derive(Debug, Clone, Default)]
pub struct PathParams {
    /// `:account`.
    pub account: Option<AccountName>,
    /// `:kind`.
    pub kind: Option<ResourceKind>,
    /// `*id`, the identifier of a resource.
    pub identifier: Option<String>,
    /// `:authn`, such as `authn-jwt`.
    pub authenticator: Option<String>,
    /// `:service`, the service ID of an authenticator.
    pub service: Option<String>,
    /// `:login`.
    pub login: Option<String>,
    /// `:type`.
    pub r#type: Option<String>,
    /// `:name`.
    pub name: Option<String>,
    /// The name of a CA.
    pub issuer: Option<String>,
    /// A secret in the path.
    pub token: Option<Zeroizing<String>>,
    /// For a request without a route: the methods that its path does have.
    pub other_methods: Vec<&'static str>,
}

/// One request in progress.
pub struct RequestContext {
    /// The services that all requests share.
    pub services: Arc<Services>,
    /// The route of the request.
    pub route: &'static RouteInfo,
    /// The HTTP method.
    pub method: Method,
    /// The path, without the prefix `/api`.
    pub path: String,
    /// The parameters in the path.
    pub params: PathParams,
    /// The parameters in the query.
    pub query: Query,
    /// The request headers.
    pub headers: HeaderMap,
    /// The body, until a handler takes it.
    pub body: Option<Body>,
    /// The address of the client, behind any trusted proxies.
    pub client_ip: IpAddr,
    /// Address of the other end of the connection: the client, or a proxy in front of it.
    pub peer_ip: IpAddr,
    /// Whether the connection came through a load balancer that uses the PROXY protocol.
    pub is_proxied: bool,
    /// The client's certificate chain. Only possession of the key is verified, not who issued it.
    pub certificates: Arc<[CertificateDer<'static>]>,
    /// The ID of the request in responses, logs and audit records.
    pub request_id: String,
    /// When the request arrived.
    pub now: Timestamp,
    /// When the request times out.
    pub deadline: Instant,
    /// The caller, once its credential is verified.
    pub principal: Option<Arc<VerifiedToken>>,
    /// What to record. The handler adds this before it decides.
    pub audit_events: Vec<AuditEvent>,
    /// The reason for the audit record, where it differs from the error's own.
    pub audit_reason: Option<Cow<'static, str>>,
    /// Lifetime in seconds of the token being issued, if the authenticator sets one.
    pub token_lifetime_seconds: Option<u32>,
    /// Groups that the authenticator asserts for the role being logged in; valid while its token
    /// lives.
    pub token_groups: Vec<RoleId>,
    /// Whether the user being logged in has presented a second factor.
    pub has_second_factor: bool,
    /// The newest log index that the response depends on.
    pub log_index: u64,
    /// The fields of query and body that the handler has not read.
    pub unread: UnreadFields,
    /// What a protocol has parsed on the way to its credential, for its handlers.
    pub extensions: Extensions,
    /// How far the request has come in the pipeline.
    pub progress: Progress,
}

/// What the pipeline keeps about a request.
#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "each is set by a different step")]
pub struct Progress {
    /// Its place among the requests in progress. A request that waits for a change gives it up.
    pub permit: Option<Share>,
    /// Its place among the requests that wait for a change.
    pub(crate) waiting: Option<Share>,
    pub(crate) has_waited: bool,
    /// The memory reserved for a large body.
    pub(crate) body_memory: Option<Share>,
    /// The digest of the body, if the request has an idempotency key.
    pub(crate) body_digest: Option<[u8; 32]>,
    /// Set for requests that continue after their client has disconnected.
    pub cancellation: Option<Cancellation>,
    /// The version of the state that the request reads; without one, it reads the newest.
    pub version: Option<Arc<StateVersion>>,
    /// Whether a leader has confirmed that version.
    pub(crate) is_confirmed: bool,
    pub(crate) deferred: Option<Box<DeferredBarrier>>,
    /// Whether the caller has been checked against that version.
    pub is_caller_checked: bool,
    /// What keeps the caller's credential valid.
    pub conditions: Conditions,
    /// The role that a credential names, where the request has no verified caller.
    pub claimed_role: Option<RoleId>,
    /// Whether a success needs no audit record, because the request only reports records.
    pub is_routine: bool,
    /// A refusal to record, although the request itself succeeds.
    pub tolerated_refusal: Option<ApiError>,
    /// What the handler has to tell the client about a request that succeeds.
    pub(crate) warnings: Vec<String>,
    /// Whether the credential is a session of the web console.
    pub is_from_console: bool,
    /// The login method of that session, if the request proves that its user has just authenticated again.
    pub reauthenticated_with: Option<String>,
}

impl RequestContext {
    /// The verified caller.
    pub fn caller(&self) -> Result<&Arc<VerifiedToken>, ApiError> {
        self.principal.as_ref().ok_or_else(|| TokenError::Missing.into())
    }

    /// The caller's role id for audit records; empty for an anonymous request.
    pub fn user(&self) -> String {
        let verified = self.principal.as_ref().map(|caller| caller.role_text.clone());
        let claimed = || self.progress.claimed_role.as_ref().map(ToString::to_string);
        verified.or_else(claimed).unwrap_or_default()
    }

    /// Whether the request comes from the web console, which gets no keys or tokens.
    pub fn is_from_console(&self) -> bool {
        self.progress.is_from_console
    }

    /// Whether the caller has presented only a session cookie, which must not yield an API key or password.
    pub fn needs_reauthentication(&self) -> bool {
        self.is_from_console() && self.progress.reauthenticated_with.is_none()
    }

    /// The account in the path.
    pub fn account(&self) -> Result<&AccountName, ApiError> {
        self.params.account.as_ref().ok_or(ApiError::NOT_FOUND)
    }

    /// The resource id in the path.
    pub fn id(&self) -> Result<ResourceId, ApiError> {
        match (&self.params.account, self.params.kind, &self.params.identifier) {
            (Some(account), Some(kind), Some(identifier)) => {
                let id = Id::new(account.clone(), kind, identifier)
                    .map_err(|_too_long| ApiError::NOT_FOUND)?;
                canonical(id).map_err(|error| ApiError::InvalidArgument(error.to_string()))
            }
            _ => Err(ApiError::NOT_FOUND),
        }
    }

    /// One header as text; `None` when it is missing or not visible ASCII.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// A query parameter, unless it is blank. A write refuses a blank one, because a client that sends `?dryRun` does
    /// not mean the default, and one with contradictory values.
    fn parameter(&self, name: &str, expected: &str) -> Result<Option<&str>, ApiError> {
        let value = self.query.non_blank(name);
        if self.route.access != Access::Write || !self.query.has(name) {
            return Ok(value);
        }
        let fault = match value {
            None => "no value",
            Some(last) if self.query.values(name).any(|other| other != last) => "different values",
            Some(_) => return Ok(value),
        };
        Err(ApiError::BadRequest(format!(
            "the parameter '{name}' has {fault}; set it once to {expected}, or remove it"
        )))
    }

    /// A query parameter that is a whole number in a range.
    pub fn number(&self, name: &str, range: RangeInclusive<u32>) -> Result<Option<u32>, ApiError> {
        let Some(text) = self.parameter(name, "a number")? else { return Ok(None) };
        let number = text.trim().parse().ok().filter(|number| range.contains(number));
        number.map(Some).ok_or_else(|| {
            let (min, max) = range.into_inner();
            ApiError::InvalidArgument(format!(
                "'{name}' must be a number from {min} to {max}, got {text:?}"
            ))
        })
    }

    /// A query parameter that is `true` or `false`, which is the default.
    pub fn boolean(&self, name: &str) -> Result<bool, ApiError> {
        let value = self.parameter(name, "true or false")?;
        match value.map(|value| value.trim().to_ascii_lowercase()).as_deref() {
            Some("true") => Ok(true),
            Some("false") | None => Ok(false),
            Some(other) => Err(ApiError::InvalidArgument(format!(
                "'{name}' must be true or false, got {other:?}"
            ))),
        }
    }

    /// The `Authorization` header.
    pub fn authorization(&self) -> Option<&[u8]> {
        self.headers.get(AUTHORIZATION).map(HeaderValue::as_bytes)
    }

    /// The client to whose shares the request counts.
    pub fn client(&self) -> Client {
        let caller = self.principal.as_ref().map(|caller| &caller.role);
        Client::new(caller.or(self.progress.claimed_role.as_ref()), self.client_ip)
    }

    /// The token in `Authorization: Bearer`.
    pub fn bearer_token(&self) -> Option<&str> {
        let (scheme, token) = self.header(AUTHORIZATION.as_str())?.split_once(' ')?;
        scheme.eq_ignore_ascii_case("bearer").then_some(token)
    }

    /// Reads the whole body into memory that is zeroized on drop.
    pub async fn take_body(&mut self, bytes_max: usize) -> Result<Zeroizing<Vec<u8>>, ApiError> {
        let Some(body) = self.body.take() else {
            let retry = self.progress.deferred.as_mut().filter(|one| one.attempt == Attempt::Retry);
            return Ok(retry.and_then(|retry| retry.body.take()).unwrap_or_default());
        };
        let bytes = self.read_body(body, bytes_max).await;
        if let Some(first) = self.tentative_attempt() {
            match &bytes {
                Ok(bytes) => first.body = Some(bytes.clone()),
                Err(_) => first.attempt = Attempt::Final,
            }
        }
        bytes
    }

    pub(super) fn tentative_attempt(&mut self) -> Option<&mut DeferredBarrier> {
        self.progress.deferred.as_deref_mut().filter(|one| one.attempt == Attempt::Tentative)
    }

    async fn read_body(
        &mut self,
        body: Body,
        bytes_max: usize,
    ) -> Result<Zeroizing<Vec<u8>>, ApiError> {
        let time_max = self.services.settings().body_time_max;
        let size = http_body::Body::size_hint(&body);
        if size.lower() > bytes_max as u64 {
            limits::discard_body(body, &self.headers).await;
            return Err(ApiError::BodyTooLarge { bytes_max });
        }
        let expected = size.exact().and_then(|bytes| bytes.try_into().ok()).unwrap_or(bytes_max);
        self.progress.body_memory =
            self.services.capacity.reserve_body(|| self.client(), expected)?;
        let bytes = limits::read_body(body, bytes_max, time_max).await?;
        if self.has_idempotency_key() && !bytes.is_empty() {
            self.progress.body_digest = Some(sha256(&bytes));
        }
        Ok(bytes)
    }

    /// Adds a field to the audit events about a resource.
    pub fn add_audit_detail(&mut self, resource: &ResourceId, name: &'static str, value: &str) {
        let about = ("resource".into(), resource.to_text());
        for event in self.audit_events.iter_mut().filter(|event| event.subject.contains(&about)) {
            event.subject.push((name.into(), value.to_owned()));
        }
    }

    /// Adds an audit event. Call this before deciding, so that errors are recorded too.
    pub fn add_audit_event(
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
