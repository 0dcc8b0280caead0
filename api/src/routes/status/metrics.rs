//! `GET /metrics`: returns the metrics of this process as Prometheus text.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use http::header::HeaderValue;

/// Set by a load balancer that terminates TLS, which cannot know every spelling of this route's path.
const NO_METRICS_HEADER: &str = "x-conclave-no-metrics";

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    if call.is_proxied || call.headers.contains_key(NO_METRICS_HEADER) {
        return Err(ApiError::NOT_FOUND);
    }
    let services = call.services.clone();
    let Some(render) = services.metrics_text.as_ref().filter(|_| services.settings().metrics)
    else {
        return Err(ApiError::NOT_FOUND);
    };
    let chain = services.state.read(|view| view.state.audit_head().last);
    services.metrics.update_gauges(&services.spool.status(), chain, &services.proposer.status());
    let mut text = render();
    if let Ok(cluster) = services.cluster_port() {
        text.push_str(&cluster.problem_metric().await);
    }
    let mut answer = ApiResponse::text(text);
    answer.content_type = Some(HeaderValue::from_static("text/plain; version=0.0.4"));
    Ok(answer)
}
