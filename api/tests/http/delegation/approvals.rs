//! An approval does not count if the requester can log in as the approver.

use http::Method;
use serde_json::json;

use super::fixture::{GRANT_IN_ROOT, Wiki};
use crate::harness::{Reply, TestServer, basic_header};

const PASSWORD: &str = "Correct-Horse-9-Battery";

/// The status with which `lead` approves a new request of `it`.
async fn approval(wiki: &Wiki) -> u16 {
    let body = json!({ "group": "prod", "ttl": 60, "reason": "incident" }).to_string();
    let request = wiki.server.succeed_as("it", Method::POST, "/requests/demo", &body).await.json();
    let uri = format!("/requests/demo/{}/approve", request["id"].as_str().unwrap());
    wiki.status("lead", Method::POST, &uri, "").await
}

fn keep_key(server: &TestServer, reply: &Reply) {
    assert_eq!(reply.status, 200);
    server.api_keys.lock().unwrap().insert("demo/lead".to_owned(), reply.text());
}

/// Sends a request that returns the API key of `lead`.
async fn fetch_key(server: &TestServer, method: Method, uri: &str, password: &str) {
    let header = basic_header("lead", password);
    keep_key(server, &server.send(&method, uri, &[("authorization", &header)], "").await);
}

async fn invite(server: &TestServer, actor: &str, query: &str) {
    let reply =
        server.succeed_as(actor, Method::POST, &format!("/invitations/demo/lead{query}"), "").await;
    let body =
        json!({ "invitation": reply.json()["invitation"], "password": PASSWORD }).to_string();
    assert_eq!(server.send(&Method::POST, "/invitations", &[], body).await.status, 200);
    fetch_key(server, Method::GET, "/authn/demo/login", PASSWORD).await;
}

async fn rotate(server: &TestServer, actor: &str) {
    let uri = "/authn/demo/api_key?role=user:lead";
    keep_key(server, &server.succeed_as(actor, Method::PUT, uri, "").await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn control_of_the_approvers_authenticator_voids_an_approval() {
    let wiki = Wiki::new().await;
    wiki.server.update_root(GRANT_IN_ROOT).await;
    assert_eq!(approval(&wiki).await, 422);
    wiki.server.update_root(&GRANT_IN_ROOT.replace("!grant", "!revoke")).await;
    assert_eq!(approval(&wiki).await, 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn issuer_of_a_credential_controls_the_approver_until_someone_else_replaces_all() {
    let privilege = "{role: !user it, privilege: update, resource: !user lead}";
    for action in ["invite", "rotate", "reset-mfa"] {
        let wiki = Wiki::new().await;
        let server = &wiki.server;
        server.update_root(&format!("- !permit {privilege}")).await;
        match action {
            "invite" => {
                invite(server, "it", "").await;
                // A new API key does not help while the password remains.
                rotate(server, "admin").await;
            }
            "rotate" => rotate(server, "it").await,
            _ => drop(server.succeed_as("it", Method::DELETE, "/factors/demo/lead", "").await),
        }
        server.update_root(&format!("- !deny {privilege}")).await;
        assert_eq!(approval(&wiki).await, 422, "{action}");
        fetch_key(server, Method::PUT, "/authn/demo/api_key", &server.api_key("demo/lead")).await;
        assert_eq!(approval(&wiki).await, 422, "{action}, and the approver's own rotation");
        invite(server, "admin", "?reset_password=true").await;
        assert_eq!(approval(&wiki).await, 200, "{action}");
    }
}
