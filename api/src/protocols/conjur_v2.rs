//! Conjur's v2 API: the same access tokens, with a media type and error documents of its own.

use axum::body::Body;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::wire::json;
use conclave_api_types::v2::Error2;
use futures::future::BoxFuture;
use http::header::CONTENT_TYPE;
use http::{Response, StatusCode};

use super::conjur;
use super::protocol::{Found, Protocol, Route, route};
use crate::routes;

pub(super) const PROTOCOL: &dyn Protocol = &ConjurV2;

struct ConjurV2;

impl Protocol for ConjurV2 {
    fn name(&self) -> &'static str {
        "conjur-v2"
    }

    fn credential<'a>(&self, call: &'a mut RequestContext) -> BoxFuture<'a, Found> {
        conjur::PROTOCOL.credential(call)
    }

    fn error_response(&self, call: &RequestContext, error: ApiError) -> Response<Body> {
        if matches!(error, ApiError::Credential { .. } | ApiError::UriTooLong { .. }) {
            return conjur::PROTOCOL.error_response(call, error);
        }
        let status = error.status();
        let says_nothing = matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN)
            || matches!(error, ApiError::Empty(_) | ApiError::Internal(_));
        let message = error.reason().into_owned();
        let mut response = error.into_response();
        let headers = response.headers_mut();
        headers.remove(CONTENT_TYPE);
        if says_nothing {
            *response.body_mut() = Body::empty();
        } else {
            headers.insert(CONTENT_TYPE, routes::v2::MEDIA_TYPE);
            let document = Error2 { code: status.as_str().to_owned(), message };
            *response.body_mut() = Body::from(json::to_vec(&document));
        }
        response
    }
}

/// The routes.
pub(super) static ROUTES: &[Route] = &[
    route!(GET "/authenticators/:account", Token Scan, "authenticators" "list", "v2.authenticators.list"
        => @logins routes::v2::authenticators::list),
    route!(POST "/authenticators/:account", Token Write, "authenticators" "create",
        "v2.authenticators.create" => @logins routes::v2::authenticators::create),
    route!(GET "/authenticators/:account/:type/:name", Token Read, "authenticators" "get",
        "v2.authenticators.show" => @logins routes::v2::authenticators::show),
    route!(PATCH "/authenticators/:account/:type/:name", Token Write, "authenticators" "enable",
        "v2.authenticators.update" => @logins routes::v2::authenticators::update),
    route!(DELETE "/authenticators/:account/:type/:name", Token Write, "authenticators" "delete",
        "v2.authenticators.delete" => routes::v2::authenticators::delete),
    route!(GET "/branches/:account", Token Scan, "branch" "list", "v2.branches.list"
        => routes::v2::branches::list),
    route!(POST "/branches/:account", Token Write, "branch" "create", "v2.branches.create"
        => routes::v2::branches::create),
    route!(GET "/branches/:account/*id", Token Read, "branch" "get", "v2.branches.show"
        => routes::v2::branches::show),
    route!(PATCH "/branches/:account/*id", Token Write, "branch" "update", "v2.branches.update"
        => routes::v2::branches::update),
    route!(DELETE "/branches/:account/*id", Token Write, "branch" "delete", "v2.branches.delete"
        => routes::v2::branches::delete),
    route!(POST "/groups/:account/*id", Token Write, "membership" "create", "v2.members.create"
        => routes::v2::members::create),
    route!(DELETE "/groups/:account/*id", Token Write, "membership" "delete", "v2.members.delete"
        => routes::v2::members::delete),
];
