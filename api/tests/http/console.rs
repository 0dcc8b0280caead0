//! Sessions of the web console: what a cookie allows, when it ends, and how users log in.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::{Method, StatusCode};
use serde_json::{Value, json};

use crate::harness::TestServer;
use crate::harness::console::{PAGE, ask, cookie, log_in, send};
use crate::oidc::{LoginState, OidcCodeFixture, parse_query};

const MINUTE: Duration = Duration::from_mins(1);

/// The login request in a provider cookie and the URL of the provider.
pub(crate) fn provider_login(kept: &str, url: &str) -> LoginState {
    let value = kept.split_once('=').unwrap().1.split('.').next().unwrap();
    let value: Value = serde_json::from_slice(&URL_SAFE_NO_PAD.decode(value).unwrap()).unwrap();
    let text = |name: &str| value[name].as_str().unwrap().to_owned();
    LoginState {
        nonce: text("nonce"),
        verifier: text("code_verifier"),
        state: text("state"),
        challenge: parse_query(url.split_once('?').unwrap().1)["code_challenge"].clone(),
    }
}

async fn server_with_alice() -> (TestServer, Value) {
    let server = TestServer::new();
    server.load_policy("demo", "- !user alice\n- !variable x\n").await;
    let key = server.api_key("demo/alice");
    (server, json!({ "login": "alice", "password": key }))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn root_redirects_only_browsers_and_only_to_an_enabled_console() {
    let browser = [("accept", "text/html"), ("sec-fetch-dest", "document")];
    for (is_enabled, headers, expected) in [
        (true, &browser[..], (StatusCode::FOUND, "ui/")),
        (true, &browser[..1], (StatusCode::OK, "")),
        (false, &browser[..], (StatusCode::OK, "")),
    ] {
        let server = TestServer::with_settings(|settings| settings.console.enabled = is_enabled);
        let reply = server.send(&Method::GET, "/", headers, "").await;
        assert_eq!((reply.status, reply.header("location")), expected);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn session_gives_the_rights_of_its_role_to_pages_of_the_console_alone() {
    let (server, alice) = server_with_alice().await;
    let reply = log_in(&server, &alice).await;
    assert_eq!((reply.status, &reply.json()["login"]), (StatusCode::OK, &json!("alice")));
    let key = alice["password"].as_str().unwrap();
    let cookie = cookie(&reply);
    assert!(!reply.text().contains(key) && !cookie.contains(key));
    let whoami = ask(&server, &cookie, "/ui/api/whoami").await;
    assert_eq!((whoami.status, &whoami.json()["username"]), (StatusCode::OK, &json!("alice")));
    let hidden = ask(&server, &cookie, "/ui/api/secrets/demo/variable/x").await;
    assert_eq!(hidden.status, StatusCode::NOT_FOUND);
    assert_eq!(ask(&server, &cookie, "/whoami").await.status, StatusCode::UNAUTHORIZED);
    for headers in [
        vec![("cookie", cookie.as_str())],
        vec![("cookie", &cookie), PAGE[0], ("sec-fetch-site", "cross-site")],
    ] {
        let reply = send(&server, &Method::GET, "/ui/api/whoami", &headers, &Value::Null).await;
        assert_eq!(reply.status, StatusCode::FORBIDDEN, "{headers:?}");
    }
    let changed = cookie.replace('.', "x.");
    assert_eq!(ask(&server, &changed, "/ui/api/whoami").await.status, StatusCode::UNAUTHORIZED);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn session_ends_without_use_after_log_out_and_with_another_key() {
    let (server, alice) = server_with_alice().await;
    let first = cookie(&log_in(&server, &alice).await);
    server.clock.advance(10 * MINUTE);
    let reply = ask(&server, &first, "/ui/api/whoami").await;
    let second = cookie(&reply);
    server.clock.advance(10 * MINUTE);
    assert_eq!(ask(&server, &first, "/ui/api/whoami").await.status, StatusCode::UNAUTHORIZED);
    assert_eq!(ask(&server, &second, "/ui/api/whoami").await.status, StatusCode::OK);

    let copy = second.clone();
    let headers = [&PAGE[..], &[("cookie", second.as_str())]].concat();
    let reply = send(&server, &Method::DELETE, "/ui/session", &headers, &Value::Null).await;
    assert_eq!(reply.json()["is_recorded"], true);
    assert_eq!(ask(&server, &copy, "/ui/api/whoami").await.status, StatusCode::UNAUTHORIZED);

    let third = cookie(&log_in(&server, &alice).await);
    let path = "/authn/demo/api_key?role=user:alice";
    assert_eq!(server.send_as("demo/admin", &Method::PUT, path, "").await.status, StatusCode::OK);
    assert_eq!(ask(&server, &third, "/ui/session").await.json()["role"], Value::Null);
    assert_eq!(ask(&server, &third, "/ui/api/whoami").await.status, StatusCode::UNAUTHORIZED);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn browser_that_comes_back_from_its_provider_is_logged_in() {
    let fixture = OidcCodeFixture::new().await;
    let server = &fixture.server;
    let sent = log_in(server, &json!({ "start": "idp" })).await;
    assert_eq!(sent.status, StatusCode::OK, "{}", sent.text());
    let url = sent.json()["url"].as_str().unwrap().to_owned();
    assert!(url.starts_with(&fixture.issuer.url), "{url}");
    let kept = cookie(&sent);
    let login = provider_login(&kept, &url);
    fixture.log_in_at_provider("good-code", &login, &json!({}));
    let headers = [&PAGE[..], &[("cookie", kept.as_str())]].concat();
    let back = |state: &str| json!({ "code": "good-code", "state": state });
    for (headers, body) in [(&headers[..], back("another")), (&PAGE[..], back(&login.state))] {
        let reply = send(server, &Method::POST, "/ui/session", headers, &body).await;
        assert_eq!(reply.status, StatusCode::UNAUTHORIZED);
    }
    let body = back(&login.state);
    let reply = send(server, &Method::POST, "/ui/session", &headers, &body).await;
    assert_eq!((reply.status, &reply.json()["login"]), (StatusCode::OK, &json!("alice")));
    let reply = ask(server, &cookie(&reply), "/ui/api/whoami").await;
    assert_eq!(reply.status, StatusCode::OK);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn session_by_password_ends_once_a_directory_is_the_only_way() {
    let (server, alice) = server_with_alice().await;
    let cookie = cookie(&log_in(&server, &alice).await);
    server.load_policy("demo", "- !webservice conjur/authn-ldap/corp").await;
    server.send_as("demo/admin", &Method::PATCH, "/authn-ldap/corp/demo", "enabled=true").await;
    for (minutes, status) in [(7, StatusCode::OK), (1, StatusCode::UNAUTHORIZED)] {
        server.clock.advance(minutes * MINUTE);
        assert_eq!(ask(&server, &cookie, "/ui/api/whoami").await.status, status);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn routes_that_return_tokens_or_existing_api_keys_are_not_mounted() {
    let (server, _alice) = server_with_alice().await;
    let admin = json!({ "login": "admin", "password": server.api_key("demo/admin") });
    let cookie = cookie(&log_in(&server, &admin).await);
    let headers = [&PAGE[..], &[("cookie", cookie.as_str())]].concat();
    for (method, path) in [
        (Method::GET, "/authn/demo/login"),
        (Method::GET, "/authenticators/demo"),
        (Method::POST, "/host_factory_tokens"),
        (Method::POST, "/acme/demo/bindings"),
    ] {
        let reply = send(&server, &method, &format!("/ui/api{path}"), &headers, &Value::Null).await;
        assert_eq!((reply.status, reply.text()), (StatusCode::NOT_FOUND, String::new()), "{path}");
    }
}
