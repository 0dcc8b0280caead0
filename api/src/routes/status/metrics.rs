//! `GET /metrics`: returns the metrics of this process as Prometheus text.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use http::header::HeaderValue;

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let services = call.services.clone();
    let Some(render) = services.metrics_text.as_ref().filter(|_| services.settings().metrics)
    else {
        return Err(ApiError::NOT_FOUND);
    };
    let chain = services.state.read(|view| view.state.audit_head().last);
    services.metrics.update_gauges(&services.spool.status(), chain, &services.proposer.status());
    let mut answer = ApiResponse::text(render());
    answer.content_type = Some(HeaderValue::from_static("text/plain; version=0.0.4"));
    Ok(answer)
}
