//! A service that the console shares with the command line.

use http::{Method, StatusCode};
use serde_json::json;

use super::{LoginState, OidcCodeFixture, REDIRECT, parse_query};
use crate::harness::Reply;
use crate::harness::console::{PAGE, ask, cookie, send};

const CONSOLE: &str = "https://secrets.example.com/ui/";

async fn start(fixture: &OidcCodeFixture, console_url: &str) -> Reply {
    let headers = [PAGE[0], ("x-conclave-console-url", console_url)];
    send(&fixture.server, &Method::POST, "/ui/session", &headers, &json!({"start": "idp"})).await
}

/// Logs in at the provider, which must have been asked to return to [`CONSOLE`].
async fn finish(fixture: &OidcCodeFixture, started: &Reply, name: &str) -> Reply {
    assert_eq!(started.status, StatusCode::OK, "{}", started.text());
    let query = parse_query(started.json()["url"].as_str().unwrap());
    assert_eq!(query["redirect_uri"], CONSOLE);
    let [nonce, state, challenge] =
        ["nonce", "state", "code_challenge"].map(|name| query[name].clone());
    let login = LoginState { nonce, verifier: String::new(), state, challenge };
    fixture.issue_code("good-code", CONSOLE, &login, &json!({"preferred_username": name}));
    let (kept, body) = (cookie(started), json!({"code": "good-code", "state": login.state}));
    let headers = [PAGE[0], ("cookie", kept.as_str())];
    send(&fixture.server, &Method::POST, "/ui/session", &headers, &body).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn console_and_command_line_share_a_service() {
    let fixture = OidcCodeFixture::new().await;
    let methods = ask(&fixture.server, "", "/ui/session").await.json();
    assert_eq!(methods["ways"][1], json!({"type": "oidc", "service": "idp", "name": "idp"}));
    assert_eq!(start(&fixture, CONSOLE).await.status, StatusCode::UNPROCESSABLE_ENTITY);

    fixture.set_variable("idp", "allowed-redirect-uris", CONSOLE).await;
    for url in ["https://other.example/ui/", "https://secrets.example.com/ui/x", ""] {
        assert_eq!(start(&fixture, url).await.status, StatusCode::UNPROCESSABLE_ENTITY, "{url}");
    }
    let reply = finish(&fixture, &start(&fixture, CONSOLE).await, "alice").await;
    assert_eq!((reply.status, &reply.json()["login"]), (StatusCode::OK, &json!("alice")));
    let reply = finish(&fixture, &start(&fixture, CONSOLE).await, "host/job").await;
    assert_eq!(reply.status, StatusCode::BAD_REQUEST);

    let listed = fixture.providers().await.remove(0);
    assert_eq!(parse_query(listed["redirect_uri"].as_str().unwrap())["redirect_uri"], REDIRECT);
    assert_eq!(fixture.log_in_with_claims(&json!({})).await.status, StatusCode::OK);

    let started = start(&fixture, CONSOLE).await;
    fixture.set_variable("idp", "allowed-redirect-uris", "https://new.example/ui/").await;
    assert_eq!(finish(&fixture, &started, "alice").await.status, StatusCode::UNAUTHORIZED);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn service_for_the_console_alone_always_returns_to_its_redirect_uri() {
    let fixture = OidcCodeFixture::new().await;
    fixture.set_variable("idp", "redirect-uri", CONSOLE).await;
    for url in [CONSOLE, "https://other.example/ui/"] {
        let reply = finish(&fixture, &start(&fixture, url).await, "alice").await;
        assert_eq!(reply.status, StatusCode::OK, "{url}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn session_stays_invalid_when_its_login_is_allowed_again() {
    let fixture = OidcCodeFixture::new().await;
    let server = &fixture.server;
    fixture.set_variable("idp", "allowed-redirect-uris", CONSOLE).await;
    let log_in = async || cookie(&finish(&fixture, &start(&fixture, CONSOLE).await, "alice").await);
    let status = async |cookie: &str| ask(server, cookie, "/ui/api/whoami").await.status;
    let earlier = log_in().await;
    assert_eq!(status(&earlier).await, StatusCode::OK);
    for statement in ["deny", "permit"] {
        let text = format!(
            "- !{statement} {{role: !user alice, privilege: authenticate, resource: !webservice conjur/authn-oidc/idp}}"
        );
        let path = "/policies/demo/policy/root";
        assert_eq!(server.send_as("demo/admin", &Method::PATCH, path, text).await.status, 201);
    }
    assert_eq!(status(&earlier).await, StatusCode::UNAUTHORIZED);
    assert_eq!(status(&log_in().await).await, StatusCode::OK);
}
