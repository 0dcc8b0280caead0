//! `GET /openapi.json`: returns the OpenAPI document. It is the same for everybody and contains
//! nothing about this cluster.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    Ok(ApiResponse::json_bytes((call.services.openapi)()))
}
