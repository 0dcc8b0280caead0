//! The routes of the operator's operations, which are derived from their table and use the conventions of Conjur's API.

use std::sync::LazyLock;

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::request::route_info::{Access, Auth, Barrier, RouteInfo};
use conclave_operations::{Entry, Privilege, TABLE};
use http::Method;

use super::conjur::PROTOCOL;
use super::protocol::{Handler, Route};
use crate::routes;

/// Each route with its operation.
pub(crate) static ROUTES: LazyLock<Vec<(Route, &Entry)>> =
    LazyLock::new(|| TABLE.iter().filter_map(|entry| Some((route(entry)?, entry))).collect());

fn route(entry: &Entry) -> Option<Route> {
    let conclave_operations::Route { path, privilege } = entry.spec.route?;
    let read = if entry.spec.is_scan { Access::Scan } else { Access::Read };
    // Reports are needed most when there is no leader, and the handler takes the barrier of a change itself.
    let (access, barrier, operation) = match privilege {
        Privilege::Read => (read, Barrier::Local, "show"),
        Privilege::Audit => (read, Barrier::Strict, "show"),
        Privilege::Operate => {
            (Access::Write, Barrier::Local, entry.audit_operation.unwrap_or("request"))
        }
    };
    let info = RouteInfo {
        method: if entry.is_get() { Method::GET } else { Method::POST },
        pattern: path,
        kinds: &[],
        selector: None,
        auth: Auth::Token,
        barrier,
        access,
        feature: None,
        message_id: "cluster",
        operation,
        name: path.trim_start_matches('/').replace('/', ".").replace('-', "_").leak(),
    };
    Some(Route { info, protocol: PROTOCOL, handler: Handler::Plain(|call| Box::pin(serve(call))) })
}

async fn serve(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let found = ROUTES.iter().find(|(route, _)| route.name == call.route.name);
    routes::operations::serve(call, found.ok_or(ApiError::NOT_FOUND)?.1).await
}
