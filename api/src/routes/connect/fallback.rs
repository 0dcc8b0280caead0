//! What a request below `/v1` gets for which there is no route, as Consul answers it.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use http::header::{ALLOW, HeaderValue};
use http::{Method, StatusCode};

pub(crate) async fn respond(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (method, allowed) = (&call.method, &call.params.other_methods);
    if allowed.is_empty() {
        let text = "Invalid URL path: not a recognized HTTP API endpoint\n";
        return Ok(ApiResponse::text(text).status(StatusCode::NOT_FOUND));
    }
    let mut response = if *method == Method::OPTIONS {
        ApiResponse::empty(StatusCode::OK)
    } else {
        ApiResponse::text(format!("method {method} not allowed"))
            .status(StatusCode::METHOD_NOT_ALLOWED)
    };
    let allow = HeaderValue::try_from(format!("OPTIONS,{}", allowed.join(",")));
    response.headers.extend(allow.map(|allow| (ALLOW, allow)));
    Ok(response)
}
