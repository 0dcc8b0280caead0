//! The HTTP application: hands each request to the [`crate::pipeline`], and adds the headers, metrics and
//! log line that every response has.

use std::fmt;
use std::net::IpAddr;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use axum::body::Body;
use axum::routing::get;
use axum::{Extension, Router};
use conclave_api_core::http::server::CertificateDemand;
use conclave_api_core::http::service::{HttpService, Peer};
use conclave_api_core::ports::NodeHealth;
use conclave_api_core::request::client_address;
use conclave_api_core::request::consistency::INDEX_HEADER;
use conclave_api_core::request::context::{Progress, RequestContext};
use conclave_api_core::request::id::request_id;
use conclave_api_core::request::route_info::Access;
use conclave_api_core::services::{AppError, Dependencies, Services};
use conclave_api_core::settings::{Settings, SettingsError};
use conclave_api_core::wire::query::Query;
use conclave_authn::Registry;
use conclave_authn::local::{LocalTokenError, issue_local_token};
use http::header::{CACHE_CONTROL, CONNECTION, CONTENT_LENGTH, HOST, HeaderName, HeaderValue};
use http::{Method, Request, Response, StatusCode, Version};
use tokio::time::Instant;

use crate::events::reader::Hub;
use crate::events::timeline_id;
use crate::pipeline::{self, Entry};
use crate::protocols::protocol::Circumstances;
use crate::router::{self, Offer, ROUTES, redact_path};

/// Identifies a request in responses and audit records; sent by the client or generated here.
pub(crate) const REQUEST_ID_HEADER: HeaderName = HeaderName::from_static("x-request-id");

/// Names the cluster whose log an `X-Conclave-Index` refers to.
pub const CLUSTER_HEADER: HeaderName = HeaderName::from_static("x-conclave-cluster");

/// Anybody can send a long path, so the log has only its beginning.
const LOGGED_PATH_BYTES_MAX: usize = 512;

/// The HTTP application, shared by all listeners.
pub struct App {
    services: Arc<Services>,
    authenticators: Arc<Registry>,
    events: Arc<Hub>,
    /// The value of [`CLUSTER_HEADER`].
    cluster: ArcSwapOption<HeaderValue>,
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
    pub fn new(parts: Dependencies, cluster_id: &str) -> Result<Arc<Self>, AppError> {
        let services = Services::new(
            parts,
            ROUTES.iter().map(|route| route.name).collect(),
            crate::openapi::json_text,
        )?;
        let settings = services.settings();
        let logins = Registry::new(&settings.authenticators, &services.lookups, &settings.clouds);
        drop(settings);
        let events = Arc::new(Hub::new(cluster_id.to_owned()));
        let (authenticators, cluster) = (Arc::new(logins), ArcSwapOption::empty());
        let app = Self { services, authenticators, events, cluster };
        app.set_cluster(cluster_id);
        Ok(Arc::new(app))
    }

    /// Sets the cluster whose log indexes this node reports. That of an edge changes with a restore.
    pub fn set_cluster(&self, cluster_id: &str) {
        self.cluster.store(HeaderValue::from_str(&timeline_id(cluster_id)).ok().map(Arc::new));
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

    /// Tells the listener to ask for client certificates only while an enabled authenticator uses them.
    pub fn certificate_demand(&self) -> CertificateDemand {
        let (state, authenticators) = (self.state.clone(), self.authenticators.clone());
        Box::new(move || state.read(|view| authenticators.needs_client_certificates(view.state)))
    }

    /// Why this node is unhealthy; `None` when it is healthy. A node that is still waiting to
    /// become a voter can be healthy.
    pub fn unhealthy_reason(&self) -> Option<&'static str> {
        conclave_api_core::health::unhealthy_reason(self)
    }

    /// The health of this node, for other members that ask.
    pub fn health(&self) -> NodeHealth {
        conclave_api_core::health::node_health(self)
    }

    /// Answers one line from the local token socket.
    ///
    /// # Errors
    /// When the request is invalid, or this node cannot issue tokens now.
    pub async fn issue_local_token(&self, line: &[u8]) -> Result<String, LocalTokenError> {
        issue_local_token(self, line).await
    }

    /// Handles one request.
    async fn handle_request(
        self: Arc<Self>,
        request: Request<Body>,
        peer: Peer,
        offer: Offer,
    ) -> Response<Body> {
        let started = Instant::now();
        let (mut parts, body) = request.into_parts();
        // HTTP/2 has the host in the URL.
        let authority = parts.uri.authority().map(|one| HeaderValue::from_str(one.as_str()));
        if let Some(Ok(authority)) = authority.filter(|_| !parts.headers.contains_key(HOST)) {
            parts.headers.insert(HOST, authority);
        }
        let (method, uri) = (parts.method.clone(), parts.uri);
        let request_id = request_id(parts.headers.get(REQUEST_ID_HEADER));
        let cluster = parts.headers.get(INDEX_HEADER).and_then(|_| self.cluster.load_full());
        let cluster = cluster.as_deref();
        // A restore creates a new cluster, which may never reach an index that a client saw in the old one.
        if parts.headers.get(CLUSTER_HEADER).zip(cluster).is_some_and(|(seen, own)| seen != own) {
            parts.headers.remove(INDEX_HEADER);
        }
        let settings = self.settings();
        let peer_ip = peer.address.ip();
        let client_ip = client_address::resolve(peer_ip, &parts.headers, &settings.trusted_proxies);
        let query = Query::parse(uri.query().unwrap_or_default());
        let found = self.state.read(|view| {
            let request =
                Circumstances { headers: &parts.headers, settings: &settings, state: view.state };
            router::resolve(&method, uri.path(), &query, request).within(offer)
        });
        let entry = Entry {
            route: found.route,
            auth: found.auth,
            protocol: found.entry,
            uri_bytes: uri.path().len() + uri.query().map_or(0, str::len),
        };
        if found.route.access == Access::Watch {
            parts.extensions.insert(Arc::clone(&self.events));
        }
        let call = Box::new(RequestContext {
            services: self.services.clone(),
            route: found.route,
            method: parts.method,
            path: found.path.to_owned(),
            params: found.params,
            unread: query.unread(),
            query,
            headers: parts.headers,
            extensions: parts.extensions,
            body: Some(body),
            client_ip,
            peer_ip,
            is_proxied: peer.is_proxied,
            certificates: peer.certificates,
            request_id: request_id.clone(),
            now: self.clock.now(),
            deadline: started + settings.request_time_max,
            principal: None,
            audit_events: Vec::new(),
            audit_reason: None,
            token_lifetime_seconds: None,
            token_groups: Vec::new(),
            has_second_factor: false,
            log_index: 0,
            progress: Progress::default(),
        });
        drop(settings);
        let (mut response, log_index) = pipeline::run(call, entry, &self.authenticators).await;
        let index = log_index.max(self.state.applied_index());
        set_common_headers(&mut response, &request_id, index, method == Method::HEAD);
        if let Some(cluster) = cluster {
            response.headers_mut().insert(CLUSTER_HEADER, cluster.clone());
        }
        if parts.version < Version::HTTP_2 && self.is_draining() {
            // Makes clients with keep-alive connections use another node before this one stops.
            // HTTP/2 has GOAWAY for this.
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        let took = started.elapsed();
        self.metrics.record_request(found.index, response.status(), took);
        log_request(&request_id, client_ip, &method, found.path, response.status(), took);
        response
    }
}

/// Logs the request: errors at info, successes at debug. Without the query, since clients put more
/// than ids into it.
fn log_request(
    request_id: &str,
    ip: IpAddr,
    method: &Method,
    path: &str,
    status: StatusCode,
    took: Duration,
) {
    // Called only if the line is logged.
    let path = || {
        let path = redact_path(path);
        &path[..path.floor_char_boundary(LOGGED_PATH_BYTES_MAX)]
    };
    let status = status.as_u16();
    let ms = u64::try_from(took.as_millis()).unwrap_or(u64::MAX);
    if status >= 400 {
        tracing::info!(%request_id, %ip, %method, path = path(), status, ms, "http.request");
    } else {
        tracing::debug!(%request_id, %ip, %method, path = path(), status, ms, "http.request");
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
        router.route(
            path,
            get(move |Extension(peer), request| {
                app.handle_request(request, peer, Offer::Everything)
            }),
        )
    });
    router.into()
}

/// The service for a listener without TLS, for clients that check revocation: CRLs and CA certificates only.
pub fn crl_service(app: Arc<App>) -> HttpService {
    HttpService::new(move |request, peer| app.clone().handle_request(request, peer, Offer::Crls))
}

/// The service for the API listeners. It does without axum's router, whose matching decodes before it
/// splits, so that `%2F` in an id would change the route.
pub fn api_service(app: Arc<App>) -> HttpService {
    HttpService::new(move |request, peer| {
        app.clone().handle_request(request, peer, Offer::Everything)
    })
}
