//! The web console: its files, its sessions, and below `/ui/api` the routes that a session may use.

use axum::body::Body;
use conclave_api_core::console::reauthentication;
use conclave_api_core::console::session::{Session, is_from_page};
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::credential::Credential;
use conclave_api_core::request::referral;
use conclave_api_core::request::route_info::{Auth, RouteInfo};
use futures::future::{BoxFuture, ready};
use http::header::{AUTHORIZATION, COOKIE, SET_COOKIE};
use http::{HeaderMap, Response, StatusCode};

use super::conjur;
use super::protocol::{Found, Protocol, Route, route};
use crate::routes;
use crate::routes::console::cross_origin;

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

/// How the session of a request has arrived.
#[derive(Clone)]
enum Carrier {
    Cookie(Session),
    Referral,
}

static PREFLIGHT: Route =
    route!(OPTIONS "", Open Read, "status" "show", "" => cross_origin::preflight);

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
        match call.extensions.get() {
            Some(Carrier::Cookie(session))
                if response.status() == StatusCode::METHOD_NOT_ALLOWED =>
            {
                if call.services.check_takes_writes().is_err()
                    && let Ok(cipher) = call.services.cipher()
                    && let Some(value) = referral::issue(&cipher, session.clone(), call)
                {
                    response.headers_mut().insert(referral::HEADER, value);
                }
            }
            Some(Carrier::Referral) => cross_origin::expose(response.headers_mut()),
            Some(Carrier::Cookie(_)) | None => {}
        }
        // A refused session is not prolonged.
        if let Some(RenewedCookie(cookie)) = call.extensions.get()
            && response.status() != StatusCode::UNAUTHORIZED
        {
            response.headers_mut().append(SET_COOKIE, cookie.clone());
        }
    }

    fn fallback(&self, path: &str, headers: &HeaderMap) -> Option<(&'static Route, Auth)> {
        if self.mounted_path(path).is_some() && cross_origin::is_preflight(headers) {
            return Some((&PREFLIGHT, Auth::Open));
        }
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
    let is_referred = call.headers.contains_key(referral::HEADER);
    if is_referred {
        call.extensions.insert(Carrier::Referral);
    }
    if !call.services.settings().console.enabled {
        return Err(ApiError::NOT_FOUND);
    }
    let session = if is_referred { referred_session(call)? } else { cookie_session(call)? };
    let cipher = call.services.cipher()?;
    let has_proof = reauthentication::verify(&cipher, &session, &call.headers, call.now)
        .inspect_err(|_| call.progress.claimed_role = session.role.parse().ok())?;
    call.progress.reauthenticated_with = has_proof.then(|| session.way.clone());
    if !is_referred {
        call.extensions.insert(Carrier::Cookie(session.clone()));
        if let Some(cookie) = session.renewed(&cipher, &call.headers, call.now) {
            call.extensions.insert(RenewedCookie(cookie));
        }
    }
    for name in [AUTHORIZATION, COOKIE, referral::HEADER] {
        call.headers.remove(name);
    }
    Ok(Credential::Session(session))
}

fn referred_session(call: &RequestContext) -> Result<Session, ApiError> {
    let cipher = call.services.cipher()?;
    referral::verify(&cipher, call).ok_or_else(|| {
        let reason = "the referral is invalid, has expired, or is for another request";
        ApiError::credential(ApiError::UNAUTHENTICATED, reason)
    })
}

fn cookie_session(call: &RequestContext) -> Result<Session, ApiError> {
    if !is_from_page(&call.headers) {
        return Err(ApiError::credential(
            ApiError::FORBIDDEN,
            "the request did not originate from the web console",
        ));
    }
    let cipher = call.services.cipher()?;
    Session::read(&cipher, &call.headers, call.now).ok_or_else(|| {
        let reason = "the session cookie is missing, invalid or expired";
        ApiError::credential(ApiError::UNAUTHENTICATED, reason)
    })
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
