//! The requests of `vault login -method=oidc`.

use std::time::Duration;

use http::{Method, StatusCode};
use serde_json::json;

use super::{LoginState, OidcCodeFixture, REDIRECT, parse_query};
use crate::harness::Reply;
use crate::mocks::issuer::MockResponse;

async fn request_url(fixture: &OidcCodeFixture, path: &str, redirect_uri: &str) -> Reply {
    let body = json!({"role": "", "redirect_uri": redirect_uri, "client_nonce": "mine"});
    fixture.server.post_vault_auth(&format!("{path}/oidc/auth_url"), &body).await
}

/// Begins a login, for which the provider issues `good-code` to this user.
pub(super) async fn begin(fixture: &OidcCodeFixture, user: &str) -> LoginState {
    let body = request_url(fixture, "idp", REDIRECT).await.json();
    let query = parse_query(body["data"]["auth_url"].as_str().unwrap().split_once('?').unwrap().1);
    let [nonce, state, challenge] =
        ["nonce", "state", "code_challenge"].map(|name| query[name].clone());
    let login = LoginState { nonce, verifier: String::new(), state, challenge };
    fixture.log_in_at_provider("good-code", &login, &json!({"preferred_username": user}));
    login
}

pub(super) async fn finish(
    fixture: &OidcCodeFixture,
    path: &str,
    state: &str,
    client_nonce: &str,
) -> Reply {
    let query = format!("code=good-code&id_token=&state={state}&client_nonce={client_nonce}");
    let uri = format!("/v1/auth/{path}/oidc/callback?{query}");
    fixture.server.send(&Method::GET, &uri, &[("x-vault-namespace", "demo")], "").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_client_that_began_a_login_can_finish_it() {
    let fixture = OidcCodeFixture::new().await;
    fixture.configure_service("twin").await;
    fixture.set_variable("idp", "token-ttl", "PT2M").await;
    let server = &fixture.server;
    let login = begin(&fixture, "alice").await;
    let of_conjur = fixture.start_login().await;
    for (path, state, client_nonce) in [
        ("idp", &login.state, "other"),
        ("idp", &login.state, ""),
        ("twin", &login.state, "mine"),
        ("idp", &of_conjur.nonce, ""),
        ("idp", &of_conjur.state, ""),
    ] {
        let reply = finish(&fixture, path, state, client_nonce).await;
        server.assert_vault_refused(&reply, "CONJ00130E");
    }
    let reply = finish(&fixture, "idp", &login.state, "mine").await;
    server.assert_logged_in("alice", &reply, "demo:user:alice");
    let body = reply.json();
    assert_eq!(body["auth"]["lease_duration"], 120);
    assert!(body["warnings"].is_null(), "{body}");
    let reply = finish(&fixture, "idp", &login.state, "mine").await;
    server.assert_vault_refused(&reply, "CONJ00133E");

    for (user, reason) in [
        ("unentitled", "CONJ00006E"),
        ("host/job", "CONJ00007E"),
        ("admin", "CONJ00017E"),
        ("fenced", "CONJ00003E"),
    ] {
        let login = begin(&fixture, user).await;
        let reply = finish(&fixture, "idp", &login.state, "mine").await;
        server.assert_vault_refused(&reply, reason);
    }
    let login = begin(&fixture, "alice").await;
    fixture.issuer.set_response("/token", MockResponse::Status(500));
    let reply = finish(&fixture, "idp", &login.state, "mine").await;
    assert_eq!(reply.status, StatusCode::SERVICE_UNAVAILABLE);
    server.clock.advance(Duration::from_mins(16));
    let reply = finish(&fixture, "idp", &login.state, "mine").await;
    server.assert_vault_refused(&reply, "CONJ00130E");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn redirect_uri_must_be_allowed() {
    let fixture = OidcCodeFixture::new().await;
    let cli = "http://localhost:8250/oidc/callback";
    assert_eq!(request_url(&fixture, "idp", cli).await.status, StatusCode::BAD_REQUEST);
    fixture
        .set_variable("idp", "allowed-redirect-uris", &format!("https://app.example/a, {cli}"))
        .await;
    for uri in [cli, "http://localhost:9000/oidc/callback", "https://app.example/a"] {
        let body = request_url(&fixture, "idp", uri).await.json();
        assert_eq!(parse_query(body["data"]["auth_url"].as_str().unwrap())["redirect_uri"], uri);
    }
    for (path, uri) in [
        ("idp", "http://localhost:8250/other"),
        ("idp", "http://localhost.app.example/oidc/callback"),
        ("idp", "http://localhost:80@app.example/oidc/callback"),
        ("idp", "https://app.example:8443/a"),
        ("idp", ""),
        ("off", REDIRECT),
        ("tokens", REDIRECT),
    ] {
        let reply = request_url(&fixture, path, uri).await;
        assert_eq!(reply.status, StatusCode::BAD_REQUEST, "{path}: {uri}");
    }
}
