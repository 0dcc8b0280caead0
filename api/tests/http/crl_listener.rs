//! The listener without TLS for CRLs and CA certificates.

use axum::body::Body;
use conclave_api::crl_service;
use http::{Method, Request, StatusCode};

use crate::harness::{TestServer, local_peer};

/// This server creates no keys, so the routes of its CA respond with 503, unlike paths that do not exist.
const POLICY: &str = "- !webservice conjur/internal/ca\n- !variable x\n";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn crl_listener_serves_only_crls_and_chains_and_ignores_credentials() {
    let server = TestServer::new();
    server.load_policy("demo", POLICY).await;
    server.set_variable("x", "secret").await;
    let admin = server.auth_header("demo/admin").await;
    let service = crl_service(server.app.clone());
    let status = async |method: Method, path: &str, authorization: &str| {
        let request =
            Request::builder().method(method).uri(path).header("authorization", authorization);
        service.call(request.body(Body::empty()).unwrap(), local_peer()).await.status()
    };
    let records = server.audit_records().len();
    for authorization in [admin.as_str(), "Token token=\"invalid\""] {
        for end in ["chain", "crl", "crl/1", "crls"] {
            let path = format!("/ca/demo/internal/{end}");
            for method in [Method::GET, Method::HEAD] {
                let found = status(method, &path, authorization).await;
                assert_eq!(found, StatusCode::SERVICE_UNAVAILABLE, "{path}");
            }
        }
        for (method, path) in [
            (Method::GET, "/secrets/demo/variable/x"),
            (Method::GET, "/secrets/demo/variable/ca/demo/internal/crl"),
            (Method::GET, "/ca/demo"),
            (Method::GET, "/health"),
            (Method::GET, "/ui/"),
            (Method::GET, "/ui/api/ca/demo/internal/crl"),
            (Method::GET, "/v1/sys/health"),
            (Method::GET, "/unknown"),
            (Method::PUT, "/ca/demo/internal/chain"),
            (Method::POST, "/ca/demo/internal/rotate"),
            (Method::POST, "/authn/demo/admin/authenticate"),
        ] {
            assert_eq!(status(method, path, authorization).await, StatusCode::NOT_FOUND, "{path}");
        }
    }
    assert_eq!(server.audit_records().len(), records, "no credential may have been checked");
    let long = format!("/ca/demo/{}/crl", "a".repeat(60_000));
    assert_eq!(status(Method::GET, &long, &admin).await, StatusCode::URI_TOO_LONG);
}
