//! ACME (RFC 8555). The credential is the signature of the body, and errors are problem documents.

use axum::body::Body;
use conclave_api_core::acme::jws;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::route_info::Auth;
use conclave_api_core::wire::{json, path};
use futures::future::BoxFuture;
use http::header::{CONTENT_TYPE, HeaderValue, LOCATION};
use http::{HeaderMap, Response, StatusCode};
use serde_json::json;

use super::protocol::{Found, Protocol, Route, route};
use crate::routes;

pub(super) const PROTOCOL: &dyn Protocol = &Acme;

struct Acme;

impl Protocol for Acme {
    fn name(&self) -> &'static str {
        "acme"
    }

    fn credential<'a>(&self, call: &'a mut RequestContext) -> BoxFuture<'a, Found> {
        Box::pin(routes::acme::signed::read(call))
    }

    fn error_response(&self, _call: &RequestContext, error: ApiError) -> Response<Body> {
        let error = if let ApiError::Credential { response, .. } = &error
            && matches!(**response, ApiError::Acme { .. })
        {
            (**response).clone()
        } else {
            error
        };
        let (kind, location) = if let ApiError::Acme { kind, location, .. } = &error {
            (*kind, location.clone())
        } else {
            let kind = match error.status() {
                StatusCode::TOO_MANY_REQUESTS => "rateLimited",
                StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => "unauthorized",
                status if status.is_server_error() => "serverInternal",
                _ => "malformed",
            };
            (kind, None)
        };
        // Clients repeat a request after 503 alone.
        let status = match error.status() {
            StatusCode::METHOD_NOT_ALLOWED if !matches!(error, ApiError::Acme { .. }) => {
                StatusCode::SERVICE_UNAVAILABLE
            }
            StatusCode::UNAUTHORIZED => StatusCode::FORBIDDEN,
            other => other,
        };
        let mut document = json!({
            "type": format!("urn:ietf:params:acme:error:{kind}"),
            "detail": error.reason(),
            "status": status.as_u16(),
        });
        if kind == "badSignatureAlgorithm" {
            document["algorithms"] = jws::algorithm_names().into();
        }
        let mut response = error.into_response();
        *response.status_mut() = status;
        *response.body_mut() = Body::from(json::to_vec(&document));
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/problem+json"));
        if let Some(location) = location.and_then(|url| HeaderValue::from_str(&url).ok()) {
            headers.insert(LOCATION, location);
        }
        response
    }

    fn add_headers(&self, call: &RequestContext, response: &mut Response<Body>) {
        routes::acme::directory::add_headers(call, response);
    }

    fn fallback(&self, path: &str, _headers: &HeaderMap) -> Option<(&'static Route, Auth)> {
        let segments = path::split(path);
        // Longer paths below `accounts` belong to a CA with that name.
        let is_management = matches!(
            *segments,
            [_, _, "bindings", ..] | [_, _, "accounts"] | [_, _, "accounts", _]
        );
        let is_own = segments.first() == Some(&"acme") && !is_management;
        is_own.then_some((&UNKNOWN, Auth::Open))
    }
}

static UNKNOWN: Route =
    route!(GET "", Open Read, "certificate" "request", "" => routes::acme::directory::fallback);

/// The routes.
pub(super) static ROUTES: &[Route] = &[
    route!(GET "/acme/:account/:issuer/:name/directory", Open Read, "certificate" "show",
        "acme.directory" => routes::acme::directory::show),
    route!(POST "/acme/:account/:issuer/:name/directory", Token Read BestEffort, "certificate" "show",
        "acme.directory_post" => routes::acme::directory::show),
    route!(POST "/acme/:account/:issuer/:name/new-nonce", Token Read BestEffort, "certificate" "show",
        "acme.nonce_post" => routes::acme::directory::nonce),
    route!(GET "/acme/:account/:issuer/:name/new-nonce", Open Read, "certificate" "show", "acme.nonce"
        => routes::acme::directory::nonce),
    route!(POST "/acme/:account/:issuer/:name/new-account", Optional Write, "certificate" "register",
        "acme.new_account" => @logins routes::acme::accounts::create),
    route!(POST "/acme/:account/:issuer/:name/account/:login", Token Write, "certificate" "change",
        "acme.account" => routes::acme::accounts::update),
    route!(POST "/acme/:account/:issuer/:name/account/:login/orders", Token Read BestEffort, "certificate" "list",
        "acme.orders" => routes::acme::orders::list),
    route!(POST "/acme/:account/:issuer/:name/key-change", Token Write, "certificate" "change-key",
        "acme.key_change" => routes::acme::accounts::change_key),
    route!(POST "/acme/:account/:issuer/:name/new-order", Token Write, "certificate" "order",
        "acme.new_order" => routes::acme::orders::create),
    route!(POST "/acme/:account/:issuer/:name/order/:login", Token Read BestEffort, "certificate" "show",
        "acme.order" => routes::acme::orders::show),
    route!(POST "/acme/:account/:issuer/:name/order/:login/finalize", Token Write, "certificate" "sign",
        "acme.finalize" => routes::acme::finalize::create),
    route!(POST "/acme/:account/:issuer/:name/authorization/:login/:type", Token Write, "certificate" "show",
        "acme.authorization" => routes::acme::authorizations::show),
    route!(POST "/acme/:account/:issuer/:name/challenge/:login/:type/:service", Token Write, "certificate"
        "prove", "acme.challenge" => routes::acme::authorizations::answer_challenge),
    route!(POST "/acme/:account/:issuer/:name/certificate/:login", Token Read BestEffort, "certificate" "show",
        "acme.certificate" => routes::acme::certificates::show),
    route!(POST "/acme/:account/:issuer/:name/certificate/:login/:type", Token Read BestEffort, "certificate" "show",
        "acme.alternate_certificate" => routes::acme::certificates::show),
    route!(POST "/acme/:account/:issuer/:name/revoke-cert", Optional Write, "certificate" "revoke",
        "acme.revoke" => routes::acme::certificates::revoke),
    route!(GET "/acme/:account/:issuer/:name/renewal-info/:login", Open Read, "certificate" "show",
        "acme.renewal" => routes::acme::renewal::show),
];
