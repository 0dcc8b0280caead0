//! What a protocol supplies to the pipeline: its routes, where its credential is, and its error format.

use std::fmt;
use std::ops::Deref;

use axum::body::Body;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::credential::Credential;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::request::route_info::{Auth, RouteInfo};
use conclave_api_core::settings::Settings;
use conclave_authn::Registry;
use conclave_domain::state::State;
use futures::future::BoxFuture;
use http::{HeaderMap, Method, Response};

/// The credential of a request, if it has one. It is not verified yet.
pub(crate) type Found = Result<Option<Credential>, ApiError>;

/// What the choice of a route may depend on, besides method, path and query.
#[derive(Clone, Copy)]
pub(crate) struct Circumstances<'a> {
    pub(crate) headers: &'a HeaderMap,
    pub(crate) settings: &'a Settings,
    /// This node's newest state. No barrier has confirmed it.
    pub(crate) state: &'a State,
}

/// Translates between the clients of one API and the pipeline. It decides nothing about the caller.
pub(crate) trait Protocol: Sync {
    /// Its name in tests and in the OpenAPI document.
    fn name(&self) -> &'static str;

    /// Finds the credential of a request.
    fn credential<'a>(&self, call: &'a mut RequestContext) -> BoxFuture<'a, Found>;

    /// The response for an error.
    fn error_response(&self, call: &RequestContext, error: ApiError) -> Response<Body>;

    /// Adds what every response of the protocol has.
    fn add_headers(&self, _call: &RequestContext, _response: &mut Response<Body>) {}

    /// Whether a route also serves another method than its own.
    fn is_method_alias(&self, _sent: &Method, _route: &RouteInfo) -> bool {
        false
    }

    /// Whether a route serves a path that matches its pattern. If not, later routes are tried.
    fn serves(&self, _route: &RouteInfo, _path: &str, _request: Circumstances<'_>) -> bool {
        true
    }

    /// The credential that a route needs at this spelling of its path.
    fn auth_at(&self, route: &RouteInfo, _path: &str) -> Auth {
        route.auth
    }

    /// The route that responds if no other one matches, and the credential it needs; `None` if the path
    /// is not one of this protocol.
    fn fallback(&self, _path: &str, _headers: &HeaderMap) -> Option<(&'static Route, Auth)> {
        None
    }

    /// If this protocol offers routes of other protocols below a prefix of its own, with its own
    /// credential: the rest of the path.
    fn mounted_path<'a>(&self, _path: &'a str) -> Option<&'a str> {
        None
    }

    /// Whether it offers this route below its prefix.
    fn mounts(&self, _route: &RouteInfo) -> bool {
        false
    }
}

/// The function that handles a request.
#[derive(Clone, Copy)]
pub(crate) enum Handler {
    /// Needs only the request.
    Plain(for<'a> fn(&'a mut RequestContext) -> BoxFuture<'a, Result<ApiResponse, ApiError>>),
    /// Also needs the authenticators.
    WithAuthenticators(
        for<'a> fn(
            &'a mut RequestContext,
            &'a Registry,
        ) -> BoxFuture<'a, Result<ApiResponse, ApiError>>,
    ),
}

/// One row of a protocol's table.
pub struct Route {
    pub(crate) info: RouteInfo,
    pub(crate) protocol: &'static dyn Protocol,
    pub(crate) handler: Handler,
}

impl Route {
    /// The name of its protocol.
    pub fn protocol_name(&self) -> &'static str {
        self.protocol.name()
    }
}

impl Deref for Route {
    type Target = RouteInfo;

    fn deref(&self) -> &RouteInfo {
        &self.info
    }
}

impl fmt::Debug for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.info.fmt(f)
    }
}

/// The handler of paths that do not exist.
pub(crate) async fn not_found(_call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    Err(ApiError::NOT_FOUND)
}

/// A row of the table of the `PROTOCOL` that is in scope.
macro_rules! route {
    ($method:ident $pattern:literal $(?$selector:literal)? $([$kinds:expr])?,
     $auth:ident $access:ident $($barrier:ident)?,
     $message:literal $operation:literal, $name:literal => $(@ $logins:ident)? $handler:path
     $(, $feature:ident)?) => {{
        use conclave_api_core::request::route_info as info;
        Route {
            info: info::RouteInfo {
                method: http::Method::$method,
                pattern: $pattern,
                kinds: route!(@kinds $($kinds)?),
                selector: route!(@option $($selector)?),
                auth: info::Auth::$auth,
                barrier: route!(@barrier $auth $($barrier)?),
                access: info::Access::$access,
                feature: route!(@option $(info::Feature::$feature)?),
                message_id: $message,
                operation: $operation,
                name: $name,
            },
            protocol: PROTOCOL,
            handler: route!(@handler $($logins)? $handler),
        }
    }};
    (@handler logins $handler:path) => {
        super::protocol::Handler::WithAuthenticators(|call, logins| Box::pin($handler(call, logins)))
    };
    (@handler $handler:path) => { super::protocol::Handler::Plain(|call| Box::pin($handler(call))) };
    (@barrier $auth:ident) => { info::Barrier::default_for(info::Auth::$auth) };
    (@barrier $auth:ident $barrier:ident) => { info::Barrier::$barrier };
    (@kinds) => { &[] };
    (@kinds $kinds:expr) => { $kinds };
    (@option) => { None };
    (@option $value:expr) => { Some($value) };
}
pub(super) use route;
