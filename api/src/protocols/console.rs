//! The web console: its files, its sessions, and below `/ui/api` the routes that a session may use.

use axum::body::Body;
use conclave_api_core::console::reauthentication;
use conclave_api_core::console::session::{Session, is_from_page};
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::credential::Credential;
use conclave_api_core::request::route_info::{Auth, RouteInfo};
use futures::future::{BoxFuture, ready};
use http::header::{AUTHORIZATION, COOKIE, SET_COOKIE};
use http::{HeaderMap, Response, StatusCode};

use super::conjur;
use super::protocol::{Found, Protocol, Route, route};
use crate::routes;

pub(super) const PROTOCOL: &dyn Protocol = &Console;

/// The routes that a session may use, by the beginning of their names. None returns a token. Those that return
/// an API key or set a password must check [`RequestContext::needs_reauthentication`].
const MOUNTED: &[&str] = &[
    "access.",
    "audit.",
    "authenticators.list",
    "authn.administer",
    "authn.key_age",
    "authn.password",
    "authn.rotate",
    "authn.status",
    "authn.try",
    "ca.list",
    "certificates.",
    "changes.",
    "cluster.",
    "diff.",
    "events.",
    "folders.",
    "health.",
    "hosts.change",
    "issuers.list",
    "ldap_sync.",
    "leases.",
    "policies.",
    "requests.",
    "resources.",
    "roles.",
    "secrets.",
    "undo.",
    "users.",
    "v2.branches.list",
    "whoami.",
];

struct Console;

/// The cookie that prolongs the session of a request.
#[derive(Clone)]
struct RenewedCookie(http::HeaderValue);

impl Protocol for Console {
    fn name(&self) -> &'static str {
        "console"
    }

    fn credential<'a>(&self, call: &'a mut RequestContext) -> BoxFuture<'a, Found> {
        Box::pin(ready(take_session(call).map(Some)))
    }

    fn error_response(&self, _call: &RequestContext, error: ApiError) -> Response<Body> {
        error.into_response()
    }

    fn add_headers(&self, call: &RequestContext, response: &mut Response<Body>) {
        // A refused session is not prolonged.
        if let Some(RenewedCookie(cookie)) = call.extensions.get()
            && response.status() != StatusCode::UNAUTHORIZED
        {
            response.headers_mut().append(SET_COOKIE, cookie.clone());
        }
    }

    fn fallback(&self, path: &str, _headers: &HeaderMap) -> Option<(&'static Route, Auth)> {
        (path == "/ui" || path.starts_with("/ui/")).then_some((&conjur::UNKNOWN, Auth::Open))
    }

    fn mounted_path<'a>(&self, path: &'a str) -> Option<&'a str> {
        path.strip_prefix("/ui/api").filter(|rest| rest.starts_with('/'))
    }

    fn mounts(&self, route: &RouteInfo) -> bool {
        MOUNTED.iter().any(|start| route.name.starts_with(start))
    }
}

fn take_session(call: &mut RequestContext) -> Result<Credential, ApiError> {
    if !call.services.settings().console.enabled {
        return Err(ApiError::NOT_FOUND);
    }
    if !is_from_page(&call.headers) {
        return Err(ApiError::credential(
            ApiError::FORBIDDEN,
            "the request did not originate from the web console",
        ));
    }
    let cipher = call.services.cipher()?;
    let session = Session::read(&cipher, &call.headers, call.now).ok_or_else(|| {
        let reason = "the session cookie is missing, invalid or expired";
        ApiError::credential(ApiError::UNAUTHENTICATED, reason)
    })?;
    let has_proof = reauthentication::verify(&cipher, &session, &call.headers, call.now)
        .inspect_err(|_| call.progress.claimed_role = session.role.parse().ok())?;
    call.progress.reauthenticated_with = has_proof.then(|| session.way.clone());
    if let Some(cookie) = session.renewed(&cipher, &call.headers, call.now) {
        call.extensions.insert(RenewedCookie(cookie));
    }
    call.headers.remove(AUTHORIZATION);
    call.headers.remove(COOKIE);
    Ok(Credential::Session(session))
}

/// The routes.
pub(super) static ROUTES: &[Route] = &[
    route!(GET "/ui/session", Login Read Local, "authn" "show-session", "console.session"
        => @logins routes::console::session::show, Console),
    route!(POST "/ui/session", Login ExternalEffect, "authn" "login", "console.log_in"
        => @logins routes::console::log_in::create, Console),
    route!(DELETE "/ui/session", Login ExternalEffect Local, "authn" "logout", "console.log_out"
        => routes::console::log_out::delete, Console),
    route!(POST "/ui/invitation", Login Write, "user" "accept-invitation", "console.accept_invitation"
        => @logins routes::users::accept::create, Console),
    route!(GET "/ui", Open Read, "status" "show", "console.page" => routes::console::files::page, Console),
    route!(GET "/ui/:name/*id", Open Read, "status" "show", "console.file"
        => routes::console::files::show, Console),
];
