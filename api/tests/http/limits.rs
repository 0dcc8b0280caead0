//! Limits on client addresses, failed logins and the size of requests.

use http::{Method, StatusCode};
use serde_json::{Value, json};

use crate::harness::TestServer;

const POLICY: &str = "- !variable x\n- !group g\n- !user bob\n";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restricted_to_uses_the_forwarded_address_of_trusted_proxies_only() {
    let server = TestServer::new();
    server.load_policy("demo", "- !host\n  id: h\n  restricted_to: [10.1.0.0/16]\n").await;
    let key = server.api_key("demo/host/h");
    let uri = "/authn/demo/host%2Fh/authenticate";
    let from = async |peer: &str, forwarded: &str| {
        let headers = [("x-forwarded-for", forwarded)];
        server.send_from(peer, &Method::POST, uri, &headers, key.clone()).await.status
    };
    assert_eq!(from("10.1.2.3", "").await, StatusCode::OK);
    assert_eq!(from("192.0.2.1", "10.1.2.3").await, StatusCode::UNAUTHORIZED);
    assert_eq!(from("10.9.0.1", "10.1.2.3").await, StatusCode::OK);
    assert_eq!(from("10.9.0.1", "10.1.2.3, 192.0.2.1").await, StatusCode::UNAUTHORIZED);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeated_wrong_api_keys_get_429_for_that_client_only() {
    let server = TestServer::with_settings(|settings| settings.failures_max = 5);
    let uri = "/authn/demo/admin/authenticate";
    for _ in 0..5 {
        let reply = server.send(&Method::POST, uri, &[], "wrong").await;
        assert_eq!(reply.status, StatusCode::UNAUTHORIZED);
    }
    let key = server.api_key("demo/admin");
    let reply = server.send(&Method::POST, uri, &[], key.clone()).await;
    assert_eq!(reply.status, StatusCode::TOO_MANY_REQUESTS);
    let reply = server.send_from("192.0.2.8", &Method::POST, uri, &[], key.clone()).await;
    assert_eq!(reply.status, StatusCode::OK);
    server.clock.advance(std::time::Duration::from_secs(11));
    let reply = server.send(&Method::POST, uri, &[], key).await;
    assert_eq!(reply.status, StatusCode::OK);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn oversized_policy_is_refused_with_the_limit_for_its_text() {
    let server = TestServer::with_settings(|settings| settings.policy_bytes_max = 1000);
    for uri in ["/policies/demo/policy/root", "/policies/demo/policy/root?dryRun=true"] {
        let reply = server.send_as("demo/admin", &Method::POST, uri, "#".repeat(1001)).await;
        assert_eq!(reply.status, StatusCode::PAYLOAD_TOO_LARGE);
        assert_eq!(reply.text(), conclave_policy::ParseRejection::TooLong.to_string());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn body_over_the_limit_gets_413() {
    let server = TestServer::with_settings(|settings| settings.body_bytes_max = 1000);
    server.load_policy("demo", POLICY).await;
    let uri = "/secrets/demo/variable/x";
    let reply = server.send_as("demo/admin", &Method::POST, uri, "x".repeat(1001)).await;
    assert_eq!(reply.status, StatusCode::PAYLOAD_TOO_LARGE);
    assert_eq!(reply.json()["error"]["code"], "payload_too_large");
    let reply = server.send_as("demo/admin", &Method::POST, uri, "x".repeat(1000)).await;
    assert_eq!(reply.status, StatusCode::CREATED);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn duplicate_authorization_header_gets_400() {
    let server = TestServer::new();
    let token = server.auth_header("demo/admin").await;
    let headers = [("authorization", token.as_str()), ("authorization", "Basic YTpi")];
    let reply = server.send(&Method::GET, "/whoami", &headers, "").await;
    assert_eq!(reply.status, StatusCode::BAD_REQUEST);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn json_body_with_a_long_name_or_too_many_values_gets_400() {
    let server = TestServer::new();
    server.load_policy("demo", POLICY).await;
    let token = server.auth_header("demo/bob").await;
    let headers = [("authorization", token.as_str()), ("content-type", "application/json")];
    let status = async |body: Value| {
        let uri = "/certificates/demo/01/revoke";
        server.send(&Method::POST, uri, &headers, body.to_string()).await.status
    };
    let body = |name_bytes: usize, items: usize| json!({ "k".repeat(name_bytes): vec![0; items] });
    // The name of an item ends with `[]`.
    assert_eq!(status(body(1_022, 1_000)).await, StatusCode::NOT_FOUND, "within the limits");
    let nested = json!({ "k".repeat(600): body(600, 1) });
    for refused in [body(1_023, 1), body(1, 1_001), nested, body(30_000, 30_000)] {
        assert_eq!(status(refused).await, StatusCode::BAD_REQUEST);
    }
}
