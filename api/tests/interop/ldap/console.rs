//! Console sessions of users who log in with `authn-ldap`.

use std::time::Duration;

use http::{Method, StatusCode};
use serde_json::{Value, json};

use super::LdapFixture;
use crate::harness::console::{PAGE, ask, cookie, log_in, send};

const MINUTE: Duration = Duration::from_mins(1);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn people_log_in_by_ldap_alone_where_that_is_enabled() {
    let fixture = LdapFixture::new().await;
    let server = &fixture.server;
    let reply = ask(server, "", "/ui/session").await;
    assert_eq!(reply.json()["role"], Value::Null);
    assert_eq!(reply.json()["ways"], json!([{ "type": "ldap", "service": "corp" }]));
    let key = server.api_key("demo/admin");
    let reply = log_in(server, &json!({ "login": "admin", "password": key })).await;
    assert_eq!(reply.status, StatusCode::UNPROCESSABLE_ENTITY);
    let mut alice = json!({ "login": "alice", "password": "wrong", "service": "corp" });
    assert_eq!(log_in(server, &alice).await.status, StatusCode::UNAUTHORIZED);
    alice["password"] = server.api_key("demo/alice").into();
    assert_eq!(log_in(server, &alice).await.status, StatusCode::UNAUTHORIZED);
    alice["password"] = "alice-Secret1!".into();
    let reply = log_in(server, &alice).await;
    assert_eq!(reply.status, StatusCode::OK, "{}", server.last_record());
    assert_eq!((reply.status, &reply.json()["way"]), (StatusCode::OK, &json!("authn-ldap/corp")));
    let cookie = cookie(&reply);
    assert_eq!(ask(server, &cookie, "/ui/api/whoami").await.status, StatusCode::OK);
    alice["reauthenticate"] = true.into();
    let headers = [PAGE[0], ("cookie", &cookie)];
    let reply = send(server, &Method::POST, "/ui/session", &headers, &alice).await;
    assert!(reply.json()["proof"].is_string(), "{}", server.last_record());
    alice["password"] = server.api_key("demo/alice").into();
    let reply = send(server, &Method::POST, "/ui/session", &headers, &alice).await;
    assert_eq!(reply.status, StatusCode::UNAUTHORIZED);
    let path = "/authn-ldap/corp/demo";
    server.send_as("demo/admin", &Method::PATCH, path, "enabled=false").await;
    assert_eq!(ask(server, &cookie, "/ui/api/whoami").await.status, StatusCode::UNAUTHORIZED);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn session_ends_within_five_minutes_when_the_directory_disables_its_user() {
    let fixture = LdapFixture::with_key_recheck("people", &[]).await;
    let server = &fixture.server;
    let alice = json!({ "login": "alice", "password": "alice-Secret1!", "service": "people" });
    let cookie = cookie(&log_in(server, &alice).await);
    fixture.set_disabled("alice", true).await;
    for (minutes, status) in [(4, StatusCode::OK), (1, StatusCode::UNAUTHORIZED)] {
        server.clock.advance(minutes * MINUTE);
        assert_eq!(ask(server, &cookie, "/ui/api/whoami").await.status, status);
    }
}
