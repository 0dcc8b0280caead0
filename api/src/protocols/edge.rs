//! The routes with which an edge calls any member. Its key is valid nowhere else.

use axum::body::Body;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::credential::Credential;
use conclave_domain::types::id::{ResourceKind, RoleId};
use futures::future::{BoxFuture, ready};
use http::Response;

use super::protocol::{Found, Protocol, Route, route};
use crate::routes;

pub(super) const PROTOCOL: &dyn Protocol = &Edge;

struct Edge;

impl Protocol for Edge {
    fn name(&self) -> &'static str {
        "edge"
    }

    fn credential<'a>(&self, call: &'a mut RequestContext) -> BoxFuture<'a, Found> {
        let named = call.params.account.clone().zip(call.params.login.as_deref());
        let host =
            named.and_then(|(account, id)| RoleId::new(account, ResourceKind::Host, id).ok());
        let credential = host.zip(call.bearer_token()).map(|(host, key)| Credential::Edge {
            host,
            key: key.as_bytes().to_vec().into(),
            is_seed: call.route.name == "edge.join",
        });
        Box::pin(ready(Ok(credential)))
    }

    fn error_response(&self, _call: &RequestContext, error: ApiError) -> Response<Body> {
        error.into_response()
    }
}

/// Followers serve all of them, and may propose their commands.
pub(super) static ROUTES: &[Route] = &[
    route!(POST "/edge/:account/:login/join", Token ExternalEffect, "edge" "join", "edge.join"
        => routes::edge::join::create),
    route!(POST "/edge/:account/:login/certificate", Token ExternalEffect, "edge" "certify", "edge.certificate"
        => routes::edge::certificate::create),
    route!(POST "/edge/:account/:login/sync", Token Watch, "edge" "sync", "edge.sync"
        => routes::edge::sync::create),
    route!(POST "/edge/:account/:login/reports", Token ExternalEffect BestEffort, "edge" "report", "edge.report"
        => routes::edge::report::create),
];
