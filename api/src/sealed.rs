//! The HTTP API of a sealed node. Without its master key it has no state, so it responds to every
//! request with the reason why it is sealed.

use std::sync::Arc;

use arc_swap::ArcSwap;
use axum::Router;
use axum::body::Body;
use axum::extract::RawQuery;
use axum::routing::get;
use conclave_api_core::error::{ApiError, JSON};
use conclave_api_core::ports::Clock;
use conclave_api_core::wire::query::Query;
use conclave_domain::types::time::Timestamp;
use http::header::{CACHE_CONTROL, HeaderName, HeaderValue};
use http::{Response, StatusCode};
use serde_json::{Value, json};

use crate::routes::vault::body::MEDIA_TYPE;
use crate::routes::vault::system::{replaced_code, seal_document, sealed_health};

/// Why the node is sealed, without anything confidential; it may change.
pub type SealedReason = Arc<ArcSwap<String>>;

/// Router for a sealed node: health checks fail, everything else is 503 with the reason.
pub fn sealed_router(reason: &SealedReason, clock: Arc<dyn Clock>) -> Router {
    let no = |status: StatusCode, document: fn(&str) -> Value| {
        let reason = reason.clone();
        get(move || {
            let answer = answer(status, &document(&reason.load()));
            async move { answer }
        })
    };
    let everything_else = reason.clone();
    Router::new()
        .route("/health", no(StatusCode::BAD_GATEWAY, health))
        .route("/health/live", no(StatusCode::OK, |_| json!({"alive": true})))
        .route(
            "/health/ready",
            no(StatusCode::SERVICE_UNAVAILABLE, |reason| json!({"ready": false, "reason": reason})),
        )
        .route("/health/leader", no(StatusCode::SERVICE_UNAVAILABLE, |_| json!({"leader": false})))
        .route(
            "/v1/sys/health",
            get(move |RawQuery(query): RawQuery| {
                let answer = health_for_vaults_clients(query.as_deref(), clock.now());
                async move { answer }
            }),
        )
        .route(
            "/v1/sys/seal-status",
            get(|| async { vault_answer(StatusCode::OK, &seal_document(true)) }),
        )
        .fallback(move || {
            let refusal = ApiError::unavailable(everything_else.load().to_string());
            async move { refusal.into_response() }
        })
}

/// Like `/health` of an unsealed node, as far as a sealed one knows.
fn health(reason: &str) -> Value {
    json!({
        "ok": false,
        "alive": true,
        "ready": false,
        "degraded": false,
        "sealed": true,
        "role": "sealed",
        "services": {"possum": "sealed", "ok": false},
        "database": {"ok": false, "connect": {"main": "sealed"}},
        "cluster": {"ok": false, "status": "starting", "message": reason},
    })
}

fn health_for_vaults_clients(query: Option<&str>, now: Timestamp) -> Response<Body> {
    let query = Query::parse(query.unwrap_or_default());
    let code = replaced_code(&query, "sealedcode").unwrap_or(StatusCode::SERVICE_UNAVAILABLE);
    vault_answer(code, &sealed_health(now))
}

fn vault_answer(status: StatusCode, document: &Value) -> Response<Body> {
    let mut response = answer(status, document);
    response.headers_mut().insert(http::header::CONTENT_TYPE, MEDIA_TYPE);
    response
}

fn answer(status: StatusCode, document: &Value) -> Response<Body> {
    let mut response = Response::new(Body::from(document.to_string()));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(http::header::CONTENT_TYPE, JSON);
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    let word = if status == StatusCode::OK { "OK" } else { "NOT OK" };
    headers.insert(HeaderName::from_static("conjur-health"), HeaderValue::from_static(word));
    response
}
