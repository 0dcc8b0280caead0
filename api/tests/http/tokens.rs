//! Access tokens as clients see them: format, lifetime, and damaged tokens.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use conclave_api_core::ports::RaftRole;
use http::{Method, StatusCode};
use serde_json::{Value, json};

use super::harness::{TestServer, token_header};

async fn envelope(server: &TestServer, who: &str) -> Value {
    let token = server.auth_header(who).await;
    let encoded = token.strip_prefix("Token token=\"").unwrap().trim_end_matches('"');
    serde_json::from_slice(&STANDARD.decode(encoded).unwrap()).unwrap()
}

async fn whoami(server: &TestServer, header: &str) -> (StatusCode, String) {
    let reply = server.send(&Method::GET, "/whoami", &[("authorization", header)], "").await;
    (reply.status, reply.text())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn access_token_has_the_format_that_clients_parse() {
    let server = TestServer::new();
    server.load_policy("demo", "- !host é?~<>/x y\n").await;
    let envelope = envelope(&server, "demo/host/é?~<>/x y").await;
    assert_eq!(envelope.as_object().unwrap().len(), 3);
    let part = |name: &str| envelope[name].as_str().unwrap().to_owned();
    // The Go client reads the payload with the standard alphabet.
    assert!(!part("payload").contains(['-', '_']));
    let payload: Value =
        serde_json::from_slice(&STANDARD.decode(part("payload")).unwrap()).unwrap();
    assert_eq!(payload["sub"], "host/é?~<>/x y");
    assert_eq!(payload["exp"].as_i64().unwrap() - payload["iat"].as_i64().unwrap(), 480);
    // The same three parts form a compact JWT.
    let compact = format!(
        "Bearer {}.{}.{}",
        part("protected"),
        part("payload"),
        part("signature").trim_end_matches('=')
    );
    assert_eq!(whoami(&server, &compact).await.0, StatusCode::OK);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn access_token_format_follows_accept_headers_and_expires_after_480_seconds() {
    let server = TestServer::new();
    let uri = "/authn/demo/admin/authenticate";
    let key = server.api_key("demo/admin");
    let headers = [("accept-encoding", "gzip, Base64")];
    let encoded = server.send(&Method::POST, uri, &headers, key.clone()).await;
    assert_eq!(encoded.header("content-encoding"), "base64");
    let plain = server.send(&Method::POST, uri, &[], key.clone()).await;
    assert_eq!(STANDARD.decode(&encoded.body).unwrap(), plain.body);
    let jwt = server.send(&Method::POST, uri, &[("accept", "application/jwt")], key).await;
    assert_eq!(jwt.header("content-type"), "application/jwt");
    assert_eq!(whoami(&server, &format!("Bearer {}", jwt.text())).await.0, StatusCode::OK);

    let header = token_header(&plain.body);
    server.clock.advance(Duration::from_secs(479));
    assert_eq!(whoami(&server, &header).await.0, StatusCode::OK);
    server.clock.advance(Duration::from_secs(1));
    let refused = (StatusCode::UNAUTHORIZED, "Unauthorized: Invalid token".to_owned());
    assert_eq!(whoami(&server, &header).await, refused);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damaged_access_tokens_are_refused() {
    let server = TestServer::new();
    let good = envelope(&server, "demo/admin").await;
    let header = |value: &Value| token_header(value.to_string().as_bytes());
    assert_eq!(whoami(&server, &header(&good)).await.0, StatusCode::OK);
    // Single bytes of each part are changed.
    for name in ["protected", "payload", "signature"] {
        let text = good[name].as_str().unwrap();
        for at in (0..text.len()).step_by(7) {
            let mut bytes = text.as_bytes().to_vec();
            bytes[at] = if bytes[at] == b'A' { b'B' } else { b'A' };
            let mut bad = good.clone();
            bad[name] = String::from_utf8(bytes).unwrap().into();
            let (status, _) = whoami(&server, &header(&bad)).await;
            assert_eq!(status, StatusCode::UNAUTHORIZED, "{name} at {at}");
        }
    }
    // Other algorithms and other keys.
    let other = envelope(&server, "other/admin").await;
    let kid = |token: &Value| {
        let bytes = STANDARD.decode(token["protected"].as_str().unwrap()).unwrap();
        serde_json::from_slice::<Value>(&bytes).unwrap()["kid"].as_str().unwrap().to_owned()
    };
    let heads = [
        json!({"alg": "none", "kid": kid(&good)}),
        json!({"alg": "HS256", "kid": kid(&good)}),
        json!({"alg": "RS256", "kid": kid(&other)}),
        json!({"alg": "RS256", "kid": "unknown"}),
        json!({"alg": "RS256", "kid": kid(&good), "jku": "https://evil.example"}),
        json!({"alg": "RS256"}),
        json!([]),
    ];
    for head in heads {
        let mut bad = good.clone();
        bad["protected"] = URL_SAFE_NO_PAD.encode(head.to_string()).into();
        assert_eq!(whoami(&server, &header(&bad)).await.0, StatusCode::UNAUTHORIZED, "{head}");
    }
    let mut extra = good.clone();
    extra["extra"] = "x".into();
    assert_eq!(whoami(&server, &header(&extra)).await.0, StatusCode::UNAUTHORIZED);
    // A signature is valid neither for another payload nor for another account.
    let mut mixed = good.clone();
    mixed["payload"] = other["payload"].clone();
    mixed["signature"] = other["signature"].clone();
    assert_eq!(whoami(&server, &header(&mixed)).await.0, StatusCode::UNAUTHORIZED);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn authorization_header_may_lack_padding_and_bad_ones_get_their_own_errors() {
    let server = TestServer::new();
    let good = server.auth_header("demo/admin").await;
    let inside = good.strip_prefix("Token token=\"").unwrap().trim_end_matches('"');
    let spaced = format!("Token token=\" {} {} \"", &inside[..40], &inside[40..]);
    assert_eq!(whoami(&server, &spaced).await.0, StatusCode::OK);
    let unpadded = format!("Token token=\"{}\"", inside.trim_end_matches('='));
    assert_eq!(whoami(&server, &unpadded).await.0, StatusCode::OK);
    let cases = [
        ("Basic YTpi", "Authorization missing"),
        ("Token token=\"bm8ganNvbg==\"", "Malformed authorization token"),
        ("Token token=\"e30=\"", "Unauthorized: Invalid token"),
        ("Bearer a.b", "Malformed authorization token"),
    ];
    for (header, text) in cases {
        let refused = (StatusCode::UNAUTHORIZED, text.to_owned());
        assert_eq!(whoami(&server, header).await, refused, "{header}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn token_of_a_deleted_role_gets_403() {
    let server = TestServer::new();
    server.load_policy("demo", "- !user bob\n").await;
    let token = server.auth_header("demo/bob").await;
    assert_eq!(whoami(&server, &token).await.0, StatusCode::OK);
    let uri = "/policies/demo/policy/root";
    let body = "- !delete\n  record: !user bob\n";
    let reply = server.send_as("demo/admin", &Method::PATCH, uri, body).await;
    assert_eq!(reply.status, StatusCode::CREATED, "{}", reply.text());
    assert_eq!(whoami(&server, &token).await, (StatusCode::FORBIDDEN, String::new()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn joining_node_answers_503_to_tokens_with_unknown_keys() {
    let server = TestServer::new();
    let mut stranger = envelope(&server, "demo/admin").await;
    let head = json!({"alg": "RS256", "kid": "an account not heard of yet"}).to_string();
    stranger["protected"] = json!(STANDARD.encode(head));
    let header = token_header(stranger.to_string().as_bytes());
    let refused = (StatusCode::UNAUTHORIZED, "Unauthorized: Invalid token".to_owned());
    assert_eq!(whoami(&server, &header).await, refused);

    *server.consensus.role.lock().unwrap() = RaftRole::Joining;
    assert_eq!(whoami(&server, &header).await.0, StatusCode::SERVICE_UNAVAILABLE);
    let ready = server.send(&Method::GET, "/health/ready", &[], "").await;
    assert_eq!(ready.status, StatusCode::SERVICE_UNAVAILABLE);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn token_for_vaults_api_is_refused_after_its_hour() {
    let server = TestServer::new();
    server.load_policy("demo", "- !host web\n").await;
    let namespace = ("x-vault-namespace", "demo");
    let login =
        serde_json::json!({"role_id": "host/web", "secret_id": server.api_key("demo/host/web")});
    let reply = server
        .send(&Method::POST, "/v1/auth/approle/login", &[namespace], login.to_string())
        .await
        .json();
    let headers = [namespace, ("x-vault-token", reply["auth"]["client_token"].as_str().unwrap())];
    for (minutes, status) in [(59, StatusCode::OK), (5, StatusCode::FORBIDDEN)] {
        server.clock.advance(Duration::from_mins(minutes));
        let reply = server.send(&Method::GET, "/v1/auth/token/lookup-self", &headers, "").await;
        assert_eq!(reply.status, status);
    }
}
