//! How session keys are obtained, and what they cannot be exchanged for. The credential matrix covers what ends them.

use std::time::Duration;

use conclave_domain::types::id::AccountName;
use http::Method;
use serde_json::{Value, json};

use crate::harness::console::{self, PAGE, cookie, log_in, login_for_code, redemption};
use crate::harness::{Reply, TestServer, basic_header, token_header};

const ROUTE: &str = "/authn/demo/session_key";

async fn start() -> TestServer {
    let server = TestServer::with_settings(|settings| {
        settings.console.account = AccountName::new("demo").ok();
        settings.vault_account = AccountName::new("demo").ok();
        settings.failures_max = u32::MAX;
    });
    server.load_policy("demo", "[!user alice, !user bob]").await;
    server
}

async fn obtain(server: &TestServer) -> String {
    console::session_key(server, "alice", &server.api_key("demo/alice")).await.unwrap()
}

async fn authenticate(server: &TestServer, login: &str, key: &str) -> Reply {
    let uri = format!("/authn/demo/{login}/authenticate");
    server.send(&Method::POST, &uri, &[], key.to_owned()).await
}

async fn whoami(server: &TestServer, token: &str) -> u16 {
    server.send(&Method::GET, "/whoami", &[("authorization", token)], "").await.status.as_u16()
}

async fn log_out(server: &TestServer, key: &str) -> u16 {
    let header = ("authorization", &*basic_header("alice", key));
    server.send(&Method::DELETE, ROUTE, &[header], "").await.status.as_u16()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn key_lasts_eight_hours_without_use_and_no_token_outlasts_it() {
    let server = start().await;
    let key = obtain(&server).await;
    assert!(key.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte)));
    server.clock.advance(Duration::from_secs(8 * 3600 - 10));
    let token = token_header(&authenticate(&server, "alice", &key).await.body);
    assert_eq!(whoami(&server, &token).await, 200);
    server.clock.advance(Duration::from_secs(11));
    assert_eq!(authenticate(&server, "alice", &key).await.status, 401);
    assert_eq!(whoami(&server, &token).await, 401);
    assert_eq!(log_out(&server, &key).await, 204);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn logout_ends_the_key_and_its_tokens_and_no_other_login() {
    let server = start().await;
    let (key, other) = (obtain(&server).await, obtain(&server).await);
    let token = token_header(&authenticate(&server, "alice", &key).await.body);
    let token_from_api_key = server.auth_header("demo/alice").await;
    assert_eq!(log_out(&server, &server.api_key("demo/alice")).await, 401);
    assert_eq!([log_out(&server, &key).await, log_out(&server, &key).await], [204, 204]);
    assert_eq!(authenticate(&server, "alice", &key).await.status, 401);
    assert_eq!(whoami(&server, &token).await, 401);
    assert_eq!(whoami(&server, &token_from_api_key).await, 200);
    assert_eq!(authenticate(&server, "alice", &other).await.status, 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn key_yields_no_credential_that_outlasts_it() {
    let server = start().await;
    let key = obtain(&server).await;
    let token = token_header(&authenticate(&server, "alice", &key).await.body);
    for authorization in [&basic_header("alice", &key), &token] {
        for (method, uri) in [
            (Method::GET, "/authn/demo/login"),
            (Method::PUT, "/authn/demo/api_key"),
            (Method::PUT, "/authn/demo/api_key?role=user:alice"),
            (Method::PUT, "/authn/demo/password"),
            (Method::POST, "/invitations/demo/alice"),
        ] {
            let headers = [("authorization", authorization.as_str())];
            let reply = server.send(&method, uri, &headers, "Correct-Horse-9-Battery").await;
            assert!(reply.status.is_client_error(), "{uri}: {}", reply.status);
        }
    }
    let body = json!({ "role_id": "alice", "secret_id": key, "password": key }).to_string();
    for uri in ["/v1/auth/approle/login", "/v1/auth/userpass/login/alice"] {
        assert_eq!(server.send(&Method::POST, uri, &[], body.clone()).await.status, 400, "{uri}");
    }
    assert_eq!(log_in(&server, &login_for_code("alice", &key)).await.status, 401);
    assert_eq!(authenticate(&server, "bob", &key).await.status, 401);
    assert_eq!(authenticate(&server, "alice", &key).await.status, 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn code_needs_the_password_and_the_verifier_and_expires_after_five_minutes() {
    let server = start().await;
    let session = log_in(&server, &login_for_code("alice", &server.api_key("demo/alice"))).await;
    let (cookie, code) = (cookie(&session), session.json()["login_code"].take());
    let redeem = async |body: String| server.send(&Method::POST, ROUTE, &[], body).await.status;

    let mut body = login_for_code("alice", "");
    body["reauthenticate"] = Value::Bool(true);
    let headers = [PAGE[0], PAGE[1], ("cookie", &cookie)];
    let reply = console::send(&server, &Method::POST, "/ui/session", &headers, &body).await;
    assert_eq!(reply.status, 401);
    let signed_cookie = cookie.split_once('=').unwrap().1;
    assert_eq!(redeem(redemption(signed_cookie)).await, 401);
    let cookie_as_key = format!("session.{signed_cookie}");
    assert_eq!(authenticate(&server, "alice", &cookie_as_key).await.status, 401);

    assert_eq!(redeem(json!({ "code": code, "code_verifier": "another" }).to_string()).await, 401);
    server.clock.advance(Duration::from_secs(299));
    assert_eq!(redeem(redemption(code.as_str().unwrap())).await, 200);
    server.clock.advance(Duration::from_secs(1));
    assert_eq!(redeem(redemption(code.as_str().unwrap())).await, 401);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_without_a_leader_issues_keys_and_does_not_claim_to_revoke_them() {
    let server = start().await;
    server.become_follower_without_leader();
    let key = obtain(&server).await;
    assert_eq!(authenticate(&server, "alice", &key).await.status, 200);
    assert!(matches!(log_out(&server, &key).await, 405 | 503));
}
