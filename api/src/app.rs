//! The HTTP application: the steps that every request goes through.
//!
//! ```text
//! limits → token → route → read-only? → wait for index → handler → audit → response
//! ```
//! The order is part of the contract: an unknown path without a token is 401, not 404. No response
//! is sent before its audit records are in the spool; when they cannot be written, the response is
//! 503.

use std::fmt;
use std::net::IpAddr;
use std::ops::Deref;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::routing::get;
use axum::{Extension, Router};
use conclave_domain::time::Timestamp;
use futures::FutureExt as _;
use http::header::{
    ACCEPT, AUTHORIZATION, CACHE_CONTROL, CONNECTION, CONTENT_LENGTH, COOKIE, HOST, HeaderName,
    HeaderValue, SET_COOKIE,
};
use http::{HeaderMap, Method, Request, Response, StatusCode, Version};
use rustls::pki_types::CertificateDer;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use crate::audit::{AuditEvent, Record, SpoolError};
use crate::authn::Registry;
use crate::console::session::{Session, is_from_page, may_use};
use crate::credentials::access_token::{TokenError, VerifiedToken};
use crate::credentials::address_rules::is_disabled;
use crate::error::ApiError;
use crate::health::REMOVED;
use crate::http::limits::{URI_BYTES_MAX, discard_body};
use crate::http::service::{HttpService, Peer};
use crate::ports::{NodeHealth, RaftRole};
use crate::request::client_address;
use crate::request::consistency::read_state;
use crate::request::context::RequestContext;
use crate::request::id::request_id;
use crate::request::response::ApiResponse;
use crate::request::route_info::V2_MEDIA_TYPE;
use crate::request::run_to_end::{Cancellation, RunToEnd};
use crate::router::{Access, Auth, Handler, PathClass, ROUTES, Route, RouteTable, redact_path};
use crate::routes::acme::directory::add_headers;
use crate::routes::connect::fallback;
use crate::routes::console::session::confirm;
use crate::routes::vault::login::AUDIENCE;
use crate::services::{AppError, Dependencies, Services};
use crate::settings::{Settings, SettingsError};
use crate::wire::query::Query;

/// Identifies a request in responses and audit records; sent by the client or generated here.
pub(crate) const REQUEST_ID_HEADER: HeaderName = HeaderName::from_static("x-request-id");
/// The newest log index that a response depends on. A client that sends it back gets a response
/// that is at least as new.
pub(crate) const INDEX_HEADER: HeaderName = HeaderName::from_static("x-conclave-index");

/// The HTTP application, shared by all listeners.
pub struct App {
    services: Arc<Services>,
    authenticators: Registry,
    routes: RouteTable,
    request_permits: Arc<Semaphore>,
}

/// The services are available on the application directly.
impl Deref for App {
    type Target = Arc<Services>;

    fn deref(&self) -> &Arc<Services> {
        &self.services
    }
}

impl fmt::Debug for App {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("App").finish_non_exhaustive()
    }
}

impl App {
    /// Builds the application. Computes one password hash, which takes about 25 ms.
    ///
    /// # Errors
    /// [`AppError`], when the settings are invalid or the system's random source fails.
    pub fn new(parts: Dependencies) -> Result<Arc<Self>, AppError> {
        let services = Services::new(
            parts,
            ROUTES.iter().map(|route| route.name).collect(),
            crate::openapi::json_text,
        )?;
        let settings = services.settings();
        let logins = Registry::new(&settings.authenticators, &services.outbound, &settings.clouds);
        let request_permits = Arc::new(Semaphore::new(settings.requests_in_flight_max));
        drop(settings);
        Ok(Arc::new(Self {
            services,
            authenticators: logins,
            routes: RouteTable::new(),
            request_permits,
        }))
    }

    /// Applies new settings to requests that start from now on. Settings that are used only at
    /// start (request limits, queues, outbound networks) do not change.
    ///
    /// # Errors
    /// When the settings are invalid; the previous ones then stay active.
    pub fn change_settings(&self, settings: Settings) -> Result<(), SettingsError> {
        settings.check()?;
        self.authenticators.set_enabled(&settings.authenticators);
        self.services.store_settings(settings);
        Ok(())
    }

    /// Why this node is unhealthy; `None` when it is healthy. A node that is still waiting to
    /// become a voter can be healthy.
    pub fn unhealthy_reason(&self) -> Option<&'static str> {
        crate::health::unhealthy_reason(self)
    }

    /// The health of this node, for other members that ask.
    pub fn health(&self) -> NodeHealth {
        crate::health::node_health(self)
    }

    /// Handles one request.
    async fn handle_request(self: Arc<Self>, request: Request<Body>, peer: Peer) -> Response<Body> {
        let started = Instant::now();
        let (mut parts, body) = request.into_parts();
        // HTTP/2 has the host in the URL.
        let authority = parts.uri.authority().map(|one| HeaderValue::from_str(one.as_str()));
        if let Some(Ok(authority)) = authority.filter(|_| !parts.headers.contains_key(HOST)) {
            parts.headers.insert(HOST, authority);
        }
        let is_head = parts.method == Method::HEAD;
        let may_be_last = parts.version < Version::HTTP_2;
        // Cheap: both are reference-counted.
        let (method, uri) = (parts.method.clone(), parts.uri.clone());
        let request_id = request_id(parts.headers.get(REQUEST_ID_HEADER));
        let (peer_ip, certificates) = (peer.address.ip(), peer.certificates);
        let mut visit = RequestMeta {
            client_ip: client_address::resolve(
                peer_ip,
                &parts.headers,
                &self.settings().trusted_proxies,
            ),
            request_id,
            now: self.clock.now(),
            log_index: 0,
            route: None,
            cookie: None,
        };
        let (mut response, records) = match self.request_permits.clone().try_acquire_owned() {
            Err(_full) => {
                let refusal = ApiError::unavailable("too many requests in progress");
                (refusal.into_response(), Vec::new())
            }
            Ok(permit) => {
                let inner = IncomingRequest {
                    method: parts.method,
                    path: parts.uri.path().to_owned(),
                    query: parts.uri.query().unwrap_or_default().to_owned(),
                    headers: parts.headers,
                    body,
                    peer_ip,
                    certificates,
                    started,
                    permit,
                };
                self.dispatch(&mut visit, inner).await
            }
        };
        if let Err(error) = self.spool.append(&records).await {
            // Without an audit record the client must not learn the outcome.
            response = ApiError::unavailable(error.to_string()).into_response();
        }
        // A refused session is not prolonged.
        if let Some(cookie) =
            visit.cookie.take().filter(|_| response.status() != StatusCode::UNAUTHORIZED)
        {
            response.headers_mut().append(SET_COOKIE, cookie);
        }
        let index = visit.log_index.max(self.state.applied_index());
        set_common_headers(&mut response, &visit.request_id, index, is_head);
        if may_be_last && self.is_draining() {
            // Makes clients with keep-alive connections use another node before this one stops.
            // HTTP/2 has GOAWAY for this.
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        let took = started.elapsed();
        self.metrics.record_request(visit.route, response.status(), took);
        log_request(&visit, &method, uri.path(), response.status(), took);
        response
    }

    /// Authenticates and routes the request, then runs its handler. Errors before the handler are
    /// recorded here.
    async fn dispatch(
        self: &Arc<Self>,
        visit: &mut RequestMeta,
        mut inner: IncomingRequest,
    ) -> (Response<Body>, Vec<Record>) {
        let session = match self.enter_from_console(visit, &mut inner) {
            Ok(session) => session,
            Err(refusal) => {
                discard_body(inner.body, &inner.headers).await;
                return (refusal.into_response(), Vec::new());
            }
        };
        // Status requests leave no audit record, so they are answered even when the disk is full.
        let has_metrics = self.settings().metrics && self.metrics_text.is_some();
        let class = PathClass::of(&inner.method, &inner.path, has_metrics);
        let is_question = class == PathClass::Open && inner.method.is_safe();
        match self.spool.check() {
            Err(SpoolError::DiskFull) if is_question => {}
            Err(error) => {
                return (ApiError::unavailable(error.to_string()).into_response(), Vec::new());
            }
            Ok(()) => {}
        }
        let bytes = inner.path.len() + inner.query.len();
        if bytes > URI_BYTES_MAX {
            let refusal = ApiError::UriTooLong { bytes, bytes_max: URI_BYTES_MAX };
            return (refusal.into_response(), Vec::new());
        }
        // With two values, a proxy in front might use the other one.
        let is_sent_twice = |name: HeaderName| inner.headers.get_all(name).iter().nth(1).is_some();
        if is_sent_twice(AUTHORIZATION) || is_sent_twice(HOST) {
            discard_body(inner.body, &inner.headers).await;
            return (ApiError::Empty(StatusCode::BAD_REQUEST).into_response(), Vec::new());
        }
        let principal = match session {
            // Its caller is confirmed before the handler runs, since that may ask a directory.
            Some(_) => Ok(None),
            None => self.authenticate(class, &inner.headers, visit),
        };
        let principal = match principal {
            Ok(principal) => principal,
            // A joining node does not have all accounts yet, so it cannot tell that a token is
            // invalid.
            Err(TokenError::Invalid) if self.proposer.role() == RaftRole::Joining => {
                discard_body(inner.body, &inner.headers).await;
                let refusal = ApiError::unavailable("this node is still joining; use another node");
                return (refusal.into_response(), Vec::new());
            }
            Err(error) => {
                discard_body(inner.body, &inner.headers).await;
                return visit.reject_token(error, &inner.headers);
            }
        };
        // Routing comes after authentication, so that callers without a token cannot find out which
        // routes exist.
        let found = self.routes.find(&inner.method, &inner.path, &inner.query);
        let is_there = |route: &Route| {
            route.feature.is_none_or(|feature| feature.is_enabled(&self.settings()))
                && (session.is_none() || may_use(route.name))
        };
        let Some((route_index, route, params)) = found.filter(|(_, route, _)| is_there(route))
        else {
            discard_body(inner.body, &inner.headers).await;
            if inner.path.starts_with("/v1/") && inner.headers.contains_key("x-vault-request") {
                return (ApiError::NOT_FOUND.into_vault_response(), Vec::new());
            }
            if inner.path.starts_with("/v1/") {
                let allowed = self.routes.allowed_methods(&inner.path);
                return (fallback::respond(&inner.method, &allowed), Vec::new());
            }
            return (ApiError::NOT_FOUND.into_response(), Vec::new());
        };
        visit.route = Some(route_index);
        if route.auth == Auth::Token && principal.is_none() && session.is_none() {
            discard_body(inner.body, &inner.headers).await;
            return visit.reject_token(TokenError::Missing, &inner.headers);
        }
        let mut call = Box::new(RequestContext {
            services: self.services.clone(),
            route,
            method: inner.method,
            path: inner.path,
            params,
            query: Query::parse(&inner.query),
            headers: inner.headers,
            body: Some(inner.body),
            client_ip: visit.client_ip,
            peer_ip: inner.peer_ip,
            certificates: inner.certificates,
            request_id: visit.request_id.clone(),
            now: visit.now,
            deadline: inner.started + self.settings().request_time_max,
            principal,
            session,
            audit_events: Vec::new(),
            audit_reason: None,
            token_lifetime_seconds: None,
            token_groups: Vec::new(),
            log_index: 0,
            permit: Some(inner.permit),
            cancellation: None,
        });
        if matches!(route.access, Access::Read | Access::Watch) {
            let (response, records) =
                run_and_audit(&mut call, route.handler, &self.authenticators).await;
            visit.log_index = call.log_index;
            return (response, records);
        }
        // Requests that change something run to the end even when the client disconnects, so their
        // records are written as part of that.
        let app = self.clone();
        let cancellation = call.cancellation.insert(Cancellation::default()).clone();
        let work = RunToEnd::new(cancellation, async move {
            let (mut response, records) =
                run_and_audit(&mut call, route.handler, &app.authenticators).await;
            if let Err(error) = call.services.spool.append(&records).await {
                response = ApiError::unavailable(error.to_string()).into_response();
            }
            (response, call.log_index)
        });
        let (response, log_index) = work.await;
        visit.log_index = log_index;
        (response, Vec::new())
    }

    /// Turns a request of the web console's pages into one of the API, and reads its session.
    fn enter_from_console(
        &self,
        visit: &mut RequestMeta,
        inner: &mut IncomingRequest,
    ) -> Result<Option<Arc<Session>>, ApiError> {
        let rest = inner.path.strip_prefix("/ui/api").filter(|rest| rest.starts_with('/'));
        let Some(rest) = rest.map(str::to_owned) else { return Ok(None) };
        if !self.settings().console.enabled {
            return Err(ApiError::NOT_FOUND);
        }
        if !is_from_page(&inner.headers) {
            return Err(ApiError::FORBIDDEN);
        }
        let vault = self.vault()?;
        let session = Session::read(&vault, &inner.headers, visit.now);
        let session = session.ok_or(ApiError::UNAUTHENTICATED)?;
        visit.cookie = session.renewed(&vault, &inner.headers, visit.now);
        inner.path = rest;
        inner.headers.remove(AUTHORIZATION);
        inner.headers.remove(COOKIE);
        Ok(Some(Arc::new(session)))
    }

    /// Checks the request's token, as the path's class requires.
    fn authenticate(
        &self,
        class: PathClass,
        headers: &HeaderMap,
        visit: &RequestMeta,
    ) -> Result<Option<Arc<VerifiedToken>>, TokenError> {
        if class == PathClass::Open {
            return Ok(None);
        }
        let header = headers.get(AUTHORIZATION).map(HeaderValue::as_bytes);
        let header = header.filter(|header| crate::credentials::access_token::is_token(header));
        match (header, class) {
            (None, PathClass::Optional) => Ok(None),
            (None, _) => Err(TokenError::Missing),
            (Some(header), _) => {
                let keys = |key_id: &str| {
                    read_state(&self.state, |view| {
                        let (name, account) = view.state.account_by_key_id(key_id)?;
                        Some((name.clone(), account.signing_key.public.clone()))
                    })
                };
                let caller = self.tokens.check(header, visit.now, visit.client_ip, keys)?;
                if caller.audience.as_deref() == Some(AUDIENCE) {
                    return Err(TokenError::Invalid);
                }
                // The role may have been disabled after the token was issued.
                let is_disabled = read_state(&self.state, |view| {
                    view.state.credential(&caller.role).is_some_and(is_disabled)
                });
                if is_disabled { Err(TokenError::Invalid) } else { Ok(Some(caller)) }
            }
        }
    }
}

/// Logs the request: errors at info, successes at debug. Without the query, since clients put more
/// than ids into it.
fn log_request(
    visit: &RequestMeta,
    method: &Method,
    path: &str,
    status: StatusCode,
    took: Duration,
) {
    let (request_id, ip, status) = (&visit.request_id, visit.client_ip, status.as_u16());
    let ms = u64::try_from(took.as_millis()).unwrap_or(u64::MAX);
    if status >= 400 {
        tracing::info!(%request_id, %ip, %method, path = redact_path(path), status, ms, "http.request");
    } else {
        tracing::debug!(%request_id, %ip, %method, path = redact_path(path), status, ms, "http.request");
    }
}

/// What is known about a request before it has a route.
struct RequestMeta {
    client_ip: IpAddr,
    request_id: String,
    now: Timestamp,
    log_index: u64,
    /// Index of its route in the table.
    route: Option<usize>,
    /// The session of the web console, prolonged.
    cookie: Option<HeaderValue>,
}

/// The parts of a request.
struct IncomingRequest {
    method: Method,
    path: String,
    query: String,
    headers: HeaderMap,
    body: Body,
    peer_ip: IpAddr,
    certificates: Arc<[CertificateDer<'static>]>,
    started: Instant,
    permit: OwnedSemaphorePermit,
}

impl RequestMeta {
    fn reject_token(
        &self,
        error: TokenError,
        headers: &HeaderMap,
    ) -> (Response<Body>, Vec<Record>) {
        let refusal = ApiError::from(error);
        let event = AuditEvent {
            message_id: "authn",
            operation: "validate-token".into(),
            user: Some("not-found".into()),
            failure_message: "failed to validate an access token".into(),
            ..AuditEvent::default()
        };
        let ip = self.client_ip.to_string();
        let record = event.into_record(self.now, &self.request_id, &ip, Some(&refusal.reason()));
        // Clients of the v2 API get an empty body.
        let is_v2 =
            headers.get(ACCEPT).is_some_and(|accept| accept.as_bytes() == V2_MEDIA_TYPE.as_bytes());
        let is_silent = is_v2 && error == TokenError::Missing;
        let refusal = if is_silent { ApiError::UNAUTHENTICATED } else { refusal };
        (refusal.into_response(), vec![record])
    }
}

/// Runs the handler and writes its audit events as records, with the outcome.
async fn run_and_audit(
    call: &mut RequestContext,
    handler: Handler,
    authenticators: &Registry,
) -> (Response<Body>, Vec<Record>) {
    // A handler that panics has perhaps changed something, so this is recorded too.
    let outcome = AssertUnwindSafe(run_handler(call, handler, authenticators))
        .catch_unwind()
        .await
        .unwrap_or_else(|_panic| Err(ApiError::Internal("the request handler panicked".into())));
    if let Some(unread) = call.body.take() {
        discard_body(unread, &call.headers).await;
    }
    let refused = outcome.as_ref().err().map(|refusal| match call.audit_reason.take() {
        Some(reason) => reason.into_owned(),
        None => refusal.reason().into_owned(),
    });
    if refused.is_some() && call.audit_events.is_empty() && call.route.auth != Auth::Open {
        let route = call.route;
        call.audit_events.push(AuditEvent {
            message_id: route.message_id,
            operation: route.operation.into(),
            user: Some(call.user()),
            subject: vec![("path".into(), call.path.clone())],
            failure_message: format!("{} failed to {}", call.user(), route.operation),
            ..AuditEvent::default()
        });
    }
    let ip = call.client_ip.to_string();
    let mut events = std::mem::take(&mut call.audit_events);
    if call.session.is_some() {
        for event in &mut events {
            event.authenticator.get_or_insert_with(|| "console".to_owned());
        }
    }
    let records = events
        .into_iter()
        .map(|event| event.into_record(call.now, &call.request_id, &ip, refused.as_deref()))
        .collect();
    let mut response = match outcome {
        Ok(answer) => answer.into_response(),
        Err(refusal) => {
            if let ApiError::Internal(text) = &refusal {
                tracing::error!(error = %text, request_id = %call.request_id, "http.fault");
            }
            if call.route.is_connect() {
                refusal.into_connect_response()
            } else if call.route.is_acme() {
                refusal.into_acme_response()
            } else if call.route.is_vault() {
                refusal.into_vault_response()
            } else if call.route.is_v2() {
                refusal.into_v2_response(crate::routes::v2::media_type(call))
            } else {
                refusal.into_response()
            }
        }
    };
    add_headers(call, &mut response);
    (response, records)
}

async fn run_handler(
    call: &mut RequestContext,
    handler: Handler,
    authenticators: &Registry,
) -> Result<ApiResponse, ApiError> {
    // Its data no longer changes, so it would keep honoring credentials that are revoked.
    if call.services.proposer.is_removed() && !call.route.is_status() {
        return Err(ApiError::unavailable(REMOVED));
    }
    if let Some(session) = call.session.clone() {
        // Boxed, or every request would carry room for a call of a directory.
        call.principal = Some(Arc::new(Box::pin(confirm(call, authenticators, &session)).await?));
    }
    if call.route.access == Access::Write {
        call.services.check_takes_writes()?;
    }
    let required_index: Option<u64> =
        call.header(INDEX_HEADER.as_str()).and_then(|text| text.trim().parse().ok());
    // Open routes describe this node as it is now, so they never wait for an index.
    if let Some(required_index) = required_index.filter(|_| call.route.auth != Auth::Open) {
        call.wait_for_index(required_index).await?;
    }
    let has_own_limit = matches!(call.route.access, Access::Write | Access::Watch);
    let deadline = call.deadline;
    let future = match handler {
        Handler::Plain(handler) => handler(call),
        Handler::WithAuthenticators(handler) => handler(call, authenticators),
    };
    if has_own_limit {
        // Writes have their own time limit, so that a committed write is not recorded as failed.
        return future.await;
    }
    match tokio::time::timeout_at(deadline, future).await {
        Ok(outcome) => outcome,
        Err(_elapsed) => Err(ApiError::unavailable("the request took too long")),
    }
}

/// Sets the headers that every response has; for HEAD, drops the body.
fn set_common_headers(response: &mut Response<Body>, request_id: &str, index: u64, is_head: bool) {
    let length = http_body::Body::size_hint(response.body()).exact();
    if let Some(length) = length.filter(|_| response.status() != StatusCode::NO_CONTENT) {
        response.headers_mut().insert(CONTENT_LENGTH, HeaderValue::from(length));
    }
    if is_head {
        *response.body_mut() = Body::empty();
    }
    let headers = response.headers_mut();
    if let Ok(value) = HeaderValue::from_str(request_id) {
        headers.insert(REQUEST_ID_HEADER, value);
    }
    headers.insert(INDEX_HEADER, HeaderValue::from(index));
    // Only the web console's files may be kept.
    headers.entry(CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
    headers.insert(
        HeaderName::from_static("x-content-type-options"),
        HeaderValue::from_static("nosniff"),
    );
}

/// The service for a listener without TLS, for load balancers: health checks only.
pub fn health_service(app: &Arc<App>) -> HttpService {
    let checks = ["/health", "/health/live", "/health/ready", "/health/leader"];
    let router = checks.into_iter().fold(Router::new(), |router, path| {
        let app = app.clone();
        router.route(path, get(move |Extension(peer), request| app.handle_request(request, peer)))
    });
    router.into()
}

/// The service for the API listeners. It does without axum's router, whose matching decodes before it
/// splits, so that `%2F` in an id would change the route.
pub fn api_service(app: Arc<App>) -> HttpService {
    HttpService::new(move |request, peer| app.clone().handle_request(request, peer))
}
