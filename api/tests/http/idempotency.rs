//! Writes that are repeated, sent to two nodes, or whose client or reply is lost.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use conclave_api_core::ports::ProposeError;
use http::{Method, StatusCode};
use serde_json::Value;

use crate::harness::{Reply, TestServer};

const POLICY: &str = "- !variable x\n- !group g\n- !user bob\n";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn write_with_a_lost_reply_is_retried_and_applied_once() {
    let server = TestServer::new();
    server.load_policy("demo", POLICY).await;
    server.consensus.lost_replies.store(2, Ordering::SeqCst);
    server.consensus.leaderless_proposals.store(1, Ordering::SeqCst);
    let uri = "/secrets/demo/variable/x";
    let reply = server.send_as("demo/admin", &Method::POST, uri, "one").await;
    assert_eq!(reply.status, StatusCode::CREATED, "{}", reply.text());
    let document =
        server.send_as("demo/admin", &Method::GET, "/resources/demo/variable/x", "").await;
    assert_eq!(document.json()["secrets"].as_array().unwrap().len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refused_retry_does_not_deny_a_write_whose_reply_was_lost() {
    let server = TestServer::new();
    server.load_policy("demo", POLICY).await;
    let uri = "/secrets/demo/variable/x";
    for refusal in [ProposeError::Overloaded, ProposeError::DiskFull, ProposeError::Stopped] {
        for (lost_replies, reported) in [(0, &refusal), (1, &ProposeError::OutcomeUnknown)] {
            server.consensus.lost_replies.store(lost_replies, Ordering::SeqCst);
            *server.consensus.refusal.lock().unwrap() = Some(refusal.clone());
            let value = format!("{refusal:?} {lost_replies}");
            let reply = server.send_as("demo/admin", &Method::POST, uri, value.clone()).await;
            assert!(reply.text().contains(&reported.to_string()), "{value}: {}", reply.text());
            let stored = server.send_as("demo/admin", &Method::GET, uri, "").await;
            assert_eq!(stored.text() == value, lost_replies == 1, "{value}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeated_key_rotation_gets_the_first_response() {
    let server = TestServer::new();
    server.load_policy("demo", POLICY).await;
    let token = server.auth_header("demo/admin").await;
    let headers = [("authorization", token.as_str()), ("idempotency-key", "k1")];
    let uri = "/authn/demo/api_key?role=user:bob";
    let first = server.send(&Method::PUT, uri, &headers, "").await;
    let again = server.send(&Method::PUT, uri, &headers, "").await;
    assert_eq!(first.status, StatusCode::OK, "{}", first.text());
    assert_eq!(first.body, again.body);
    let other = [headers[0], ("idempotency-key", "k2")];
    let other = server.send(&Method::PUT, uri, &other, "").await;
    assert_ne!(first.body, other.body);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_policy_load_sent_to_two_nodes_returns_the_same_api_keys() {
    // Two servers with the same history act as two nodes: the second one plans its load before the
    // first one's is applied, and proposes it afterwards.
    let servers = [TestServer::new(), TestServer::new()];
    let (uri, text) = ("/policies/demo/policy/root", "- !host new\n- !user newer\n");
    for server in &servers {
        server.load_policy("demo", POLICY).await;
        // The time tells the two loads apart, so they must not be at the same instant.
        server.clock.advance(std::time::Duration::from_secs(1));
    }
    let mut answers = Vec::new();
    for server in &servers {
        let token = server.auth_header("demo/admin").await;
        let headers = [("authorization", token.as_str()), ("idempotency-key", "once")];
        let reply = server.send(&Method::POST, uri, &headers, text).await;
        assert_eq!(reply.status, StatusCode::CREATED, "{}", reply.text());
        answers.push(reply.json());
        let first = servers[0].consensus.last_proposal.lock().unwrap().clone();
        servers[1].consensus.commit_first.lock().unwrap().extend([first]);
    }
    assert_eq!(answers[0]["created_roles"].as_object().unwrap().len(), 2);
    assert_eq!(answers[0], answers[1]);
    for login in ["host/new", "newer"] {
        let id = format!("demo:{}", if login == "newer" { "user:newer" } else { "host:new" });
        let key = answers[1]["created_roles"][id]["api_key"].as_str().unwrap().to_owned();
        let uri = format!("/authn/demo/{}/authenticate", login.replace('/', "%2F"));
        let reply = servers[1].send(&Method::POST, &uri, &[], key).await;
        assert_eq!(reply.status, StatusCode::OK, "{login}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeated_policy_load_returns_the_api_keys_that_are_still_valid() {
    let server = TestServer::new();
    server.load_policy("demo", POLICY).await;
    server.clock.advance(std::time::Duration::from_secs(1));
    let token = server.auth_header("demo/admin").await;
    let headers = [("authorization", token.as_str()), ("idempotency-key", "k1")];
    let uri = "/policies/demo/policy/root";
    let text = "- !host h\n- !host i\n- !group fresh\n";
    let load = || server.send(&Method::POST, uri, &headers, text);
    let first = load().await;
    assert_eq!(first.status, StatusCode::CREATED, "{}", first.text());
    let roles = first.json()["created_roles"].as_object().unwrap().len();
    assert_eq!(roles, 2, "{}", first.text());
    server.clock.advance(std::time::Duration::from_secs(1));
    let again = load().await;
    assert_eq!(first.text(), again.text());
    // After other loads the response still has the version of the first try, and nothing is loaded
    // again.
    server.load_policy("demo", "- !host later\n").await;
    assert_eq!(first.text(), load().await.text());
    let key = "/authn/demo/api_key?role=host:h";
    server.send_as("demo/admin", &Method::PUT, key, "").await;
    let last = load().await;
    assert_eq!(last.json()["version"], first.json()["version"]);
    let created_roles = &last.json()["created_roles"];
    assert_eq!(
        created_roles["demo:host:h"],
        serde_json::Value::Null,
        "the key was rotated since: {created_roles}"
    );
    assert_eq!(created_roles["demo:host:i"], first.json()["created_roles"]["demo:host:i"]);
    // The same text without the idempotency key is a new load.
    let plain = server.send_as("demo/admin", &Method::POST, uri, text).await;
    assert_eq!(plain.text(), r#"{"created_roles":{},"version":4}"#);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeated_account_creation_returns_the_same_api_key() {
    let server = TestServer::new();
    let token = server.auth_header("!/admin").await;
    let headers = [("authorization", token.as_str()), ("idempotency-key", "k1")];
    let make = || server.send(&Method::POST, "/accounts?id=acme", &headers, "");
    let first = make().await;
    assert_eq!(first.status, StatusCode::CREATED, "{}", first.text());
    assert_eq!(first.text(), make().await.text());
    let other = [headers[0], ("idempotency-key", "k2")];
    let other = server.send(&Method::POST, "/accounts?id=acme", &other, "").await;
    assert_eq!(other.status, StatusCode::CONFLICT);
}

/// Sends `METHOD PATH` with the same idempotency key every time. Unlike `send`, it leaves the status to the test.
async fn send_once(server: &TestServer, authorization: &str, request: &str, body: &str) -> Reply {
    let (method, uri) = request.split_once(' ').unwrap();
    let (method, body) = (method.parse().unwrap(), body.to_owned());
    let headers = [("authorization", authorization), ("idempotency-key", "once")];
    server.send_unlisted("192.0.2.7", Arc::default(), &method, uri, &headers, body).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeated_request_returns_only_the_credential_that_it_created() {
    const TOKENS: &str =
        "/host_factory_tokens?host_factory=demo:host_factory:f&expiration=2050-01-01&max_uses=1";
    // The clock stands still, so the time of a key cannot tell which request created it.
    let server = TestServer::new();
    let policy =
        "[!user bob, !host web, !policy app, !layer l, !host-factory {id: f, layers: !layer l}]";
    server.load_policy("demo", policy).await;
    let (admin, root) =
        (server.auth_header("demo/admin").await, server.auth_header("!/admin").await);
    let change = async |authorization: &str, request: &str, body: &'static str| {
        let (method, uri) = request.split_once(' ').unwrap();
        let headers = [("authorization", authorization)];
        let reply = server.send(&method.parse().unwrap(), uri, &headers, body).await;
        assert!(reply.status.is_success(), "{request}: {} {}", reply.status, reply.text());
        reply
    };
    let create_tokens = format!("POST {TOKENS}");
    let tokens = change(&admin, &create_tokens, "").await.json();
    let factory = format!("Token token=\"{}\"", tokens[0]["token"].as_str().unwrap());

    let mut faults = Vec::new();
    let rotate_bob = "PUT /authn/demo/api_key?role=user:bob";
    // A request, and the changes that end its credential. `{}` stands for the credential's ID.
    for (caller, request, owner, changes) in [
        (
            &factory,
            "POST /host_factories/hosts?id=h1",
            &admin,
            &["PUT /authn/demo/api_key?role=host:h1"][..],
        ),
        (&admin, rotate_bob, &admin, &[rotate_bob]),
        (&root, "POST /accounts?id=a", &root, &["DELETE /accounts/a", "POST /accounts?id=a"]),
        (&admin, create_tokens.as_str(), &admin, &["DELETE /host_factory_tokens/{}"]),
        (&admin, "POST /acme/demo/bindings?host=web", &admin, &["DELETE /acme/demo/bindings/{}"]),
    ] {
        let first = send_once(&server, caller, request, "").await;
        assert!(first.status.is_success(), "{request}: {} {}", first.status, first.text());
        if send_once(&server, caller, request, "").await.body != first.body {
            faults.push(format!("{request}: a different response while the credential is valid"));
        }
        let created: Value = serde_json::from_slice(&first.body).unwrap_or_default();
        let id = created["kid"].as_str().or(created[0]["token"].as_str()).unwrap_or_default();
        for request in changes {
            change(owner, &request.replace("{}", id), "").await;
        }
        let again = send_once(&server, caller, request, "").await;
        if again.status != StatusCode::CONFLICT || again.json()["error"]["code"] != "conflict" {
            faults.push(format!("{request}: {} after the credential was replaced", again.status));
        }
    }

    // The new policy has the same name and version as the deleted one.
    let load = "POST /policies/demo/policy/app";
    let first = send_once(&server, &admin, load, "- !host h").await.json();
    assert!(first["created_roles"]["demo:host:app/h"].is_object(), "{first}");
    change(&admin, "PATCH /policies/demo/policy/root", "- !delete {record: !policy app}").await;
    server.load_policy("demo", "- !policy app").await;
    change(&admin, load, "- !host h").await;
    let again = send_once(&server, &admin, load, "- !host h").await.json();
    if again["created_roles"] != serde_json::json!({}) {
        faults.push(format!("{load}: the API key of another load"));
    }
    assert!(faults.is_empty(), "{faults:#?}");
}

/// Sends a write and disconnects while the node retries it. Returns the result in its audit record, and the status of
/// a later read.
async fn abandoned_write(retries: impl FnOnce(&TestServer)) -> (Value, StatusCode) {
    let server = TestServer::new();
    server.load_policy("demo", POLICY).await;
    let token = server.auth_header("demo/admin").await;
    let headers = [("authorization", token.as_str()), ("x-request-id", "gone")];
    retries(&server);
    let uri = "/secrets/demo/variable/x";
    let mut sent = Box::pin(server.send(&Method::POST, uri, &headers, "one"));
    assert!(
        futures::poll!(&mut sent).is_pending(),
        "the client must disconnect before the response"
    );
    drop(sent);
    for _ in 0..500 {
        let mut records = server.audit_records().into_iter();
        if let Some(record) = records.find(|record| record["request_id"] == "gone") {
            let read = server.send_as("demo/admin", &Method::GET, uri, "").await;
            return (record["result"].clone(), read.status);
        }
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
    panic!("the write is not in the audit log");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn write_is_recorded_even_if_its_client_disconnects() {
    let outcome =
        abandoned_write(|server| server.consensus.lost_replies.store(3, Ordering::SeqCst));
    assert_eq!(outcome.await, ("success".into(), StatusCode::OK));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn write_that_no_leader_has_received_is_dropped_when_its_client_disconnects() {
    let outcome =
        abandoned_write(|server| server.consensus.leaderless_proposals.store(5, Ordering::SeqCst));
    assert_eq!(outcome.await, ("failure".into(), StatusCode::NOT_FOUND));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn callers_of_the_vault_api_do_not_share_idempotency_keys() {
    let server = TestServer::new();
    server.load_policy("demo", "- !host a\n- !host b\n").await;
    for host in ["host/a", "host/b"] {
        let namespace = ("x-vault-namespace", "demo");
        let key = server.api_key(&format!("demo/{host}"));
        let body = serde_json::json!({ "role_id": host, "secret_id": key }).to_string();
        let login = server.send(&Method::POST, "/v1/auth/approle/login", &[namespace], body).await;
        let login = login.json();
        let token = ("x-vault-token", login["auth"]["client_token"].as_str().unwrap());
        let headers = [namespace, token, ("idempotency-key", "1")];
        let reply = server.send(&Method::POST, "/v1/auth/token/revoke-self", &headers, "").await;
        assert_eq!(reply.status, StatusCode::NO_CONTENT);
        let reply = server.send(&Method::GET, "/v1/auth/token/lookup-self", &headers, "").await;
        assert_eq!(reply.status, StatusCode::FORBIDDEN, "{host}");
    }
}
