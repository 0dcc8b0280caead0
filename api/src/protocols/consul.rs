//! The part of Consul's API that Connect clients use. Errors are plain text.

use axum::body::Body;
use conclave_api_core::error::{ApiError, TEXT};
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::credential::Credential;
use conclave_api_core::request::route_info::Auth;
use conclave_api_core::wire::path;
use futures::future::{BoxFuture, ready};
use http::header::CONTENT_TYPE;
use http::{HeaderMap, Response, StatusCode};

use super::protocol::{Found, Protocol, Route, route};
use crate::routes;

pub(super) const PROTOCOL: &dyn Protocol = &Consul;

struct Consul;

impl Protocol for Consul {
    fn name(&self) -> &'static str {
        "consul"
    }

    fn credential<'a>(&self, call: &'a mut RequestContext) -> BoxFuture<'a, Found> {
        let found = routes::connect::caller::connect(call).map(|(settings, _)| {
            call.params.account = Some(settings.account.clone());
            let sent = call.query.non_blank("token").or_else(|| call.header("x-consul-token"));
            match sent.or_else(|| call.bearer_token()).map(str::trim) {
                Some("") => None,
                Some(token) => Some(Credential::client_token(token, &settings.account, false)),
                // Conclave's own clients.
                None => call.authorization().map(Credential::access_token),
            }
        });
        Box::pin(ready(found))
    }

    fn error_response(&self, _call: &RequestContext, error: ApiError) -> Response<Body> {
        let status = match error.status() {
            StatusCode::UNAUTHORIZED => StatusCode::FORBIDDEN,
            StatusCode::UNPROCESSABLE_ENTITY | StatusCode::CONFLICT => {
                StatusCode::INTERNAL_SERVER_ERROR
            }
            other => other,
        };
        let text = if error == ApiError::FORBIDDEN {
            "Permission denied".to_owned()
        } else if matches!(error, ApiError::Credential { .. }) {
            "ACL not found".to_owned()
        } else if matches!(error, ApiError::ReadOnly { .. }) {
            "this node is read-only; send the request to a voter".to_owned()
        } else {
            error.reason().into_owned()
        };
        let mut response = error.into_response();
        *response.status_mut() = status;
        *response.body_mut() = Body::from(text);
        response.headers_mut().insert(CONTENT_TYPE, TEXT);
        response
    }

    fn fallback(&self, path: &str, headers: &HeaderMap) -> Option<(&'static Route, Auth)> {
        let segments = path::split(path);
        // Only Vault has these two.
        let is_own =
            segments.first() == Some(&"v1") && !matches!(segments.get(1), Some(&("sys" | "auth")));
        (is_own && !headers.contains_key("x-vault-request")).then_some((&UNKNOWN, Auth::Open))
    }
}

static UNKNOWN: Route =
    route!(GET "", Open Read, "connect" "request", "" => routes::connect::fallback::respond);

/// Handlers refuse anonymous callers themselves, because Consul's error names the missing permission.
pub(super) static ROUTES: &[Route] = &[
    route!(GET "/v1/connect/ca/roots", Open Watch BestEffort, "connect" "read-roots", "connect.roots"
        => routes::connect::roots::show),
    route!(GET "/v1/agent/connect/ca/roots", Open Watch BestEffort, "connect" "read-roots", "connect.agent_roots"
        => routes::connect::roots::show_of_agent),
    route!(GET "/v1/agent/connect/ca/leaf/*id", Optional Watch BestEffort, "connect" "leaf", "connect.leaf"
        => routes::connect::leaf::show),
    route!(POST "/v1/agent/connect/authorize", Optional Read BestEffort, "connect" "authorize", "connect.authorize"
        => routes::connect::authorize::create),
    route!(PUT "/v1/agent/connect/authorize", Optional Read BestEffort, "connect" "authorize", "connect.authorize_put"
        => routes::connect::authorize::create),
    route!(GET "/v1/connect/ca/configuration", Optional Watch BestEffort, "connect" "read-configuration",
        "connect.configuration" => routes::connect::configuration::show),
    route!(PUT "/v1/connect/ca/configuration", Optional Write, "connect" "configure", "connect.configure"
        => routes::connect::configuration::update),
    route!(PUT "/v1/connect/ca/rotate", Optional Write, "connect" "rotate", "connect.rotate"
        => routes::connect::configuration::rotate),
    route!(POST "/v1/connect/ca/sign", Optional Write, "connect" "sign", "connect.sign"
        => routes::connect::sign::create),
    route!(PUT "/v1/connect/ca/revoke", Optional Write, "connect" "revoke", "connect.revoke"
        => routes::connect::revoke::update),
    route!(GET "/v1/connect/ca/crl", Open Read, "connect" "read-crl", "connect.crl"
        => routes::connect::revoke::show_list),
    route!(GET "/v1/connect/ca/status", Optional Scan BestEffort, "connect" "read-status", "connect.status"
        => routes::connect::status::show),
    route!(GET "/v1/connect/intentions", Optional Scan BestEffort, "connect" "read-intentions", "connect.intentions"
        => routes::connect::intentions::list),
    route!(GET "/v1/connect/intentions/exact", Optional Read BestEffort, "connect" "read-intentions",
        "connect.intention" => routes::connect::intentions::exact),
    route!(PUT "/v1/connect/intentions/exact", Optional Write, "connect" "change-intention",
        "connect.set_intention" => routes::connect::intentions::exact),
    route!(DELETE "/v1/connect/intentions/exact", Optional Write, "connect" "change-intention",
        "connect.delete_intention" => routes::connect::intentions::exact),
    route!(GET "/v1/connect/intentions/match", Optional Scan BestEffort, "connect" "read-intentions",
        "connect.matching_intentions" => routes::connect::intentions::matching),
    route!(GET "/v1/connect/intentions/check", Optional Read BestEffort, "connect" "read-intentions",
        "connect.check_intention" => routes::connect::intentions::check),
];
