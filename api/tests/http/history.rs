//! `GET /history`: which changes an auditor finds, and what it is told about those that are missing.

use std::time::Duration;

use conclave_api_core::wire::time::milliseconds;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::types::time::Clock as _;
use http::Method;
use serde_json::{Value, json};

use crate::harness::TestServer;

const POLICY: &str = "
- !webservice conjur/audit
- !host web
- !variable shared
- !permit {role: !host web, privilege: read, resource: !variable shared}
";

async fn start() -> TestServer {
    let server = TestServer::new();
    server.load_policy("demo", POLICY).await;
    server
}

async fn delete_host(server: &TestServer) {
    let text = "- !delete {record: !host web}";
    let reply = server.send_as("demo/admin", &Method::PATCH, "/policies/demo/policy/root", text);
    assert_eq!(reply.await.status, 201);
}

async fn history(server: &TestServer, account: &str, query: &str) -> Value {
    let (who, uri) = (format!("{account}/admin"), format!("/history?{query}"));
    let reply = server.send_as(&who, &Method::GET, &uri, "").await;
    assert_eq!(reply.status, 200, "{}", reply.text());
    reply.json()
}

#[tokio::test]
async fn deletion_of_a_role_lists_the_permissions_that_it_removed() {
    let server = start().await;
    delete_host(&server).await;
    let page = history(&server, "demo", "about=variable:shared").await;
    let removal = json!({
        "event": "permission-removed",
        "resource": "demo:variable:shared",
        "role": "demo:host:web",
        "privilege": "read",
    });
    assert_eq!(page["entries"][1]["events"], json!([removal]));
    assert_eq!(page["entries"][1]["role"], "demo:user:admin");
}

#[tokio::test]
async fn digests_and_hidden_roles_of_other_accounts_are_withheld() {
    let server = start().await;
    let foreign = "
- !webservice conjur/audit
- !variable x
- !permit {role: !host {account: demo, id: /web}, privilege: read, resource: !variable x}";
    server.load_policy("other", foreign).await;
    delete_host(&server).await;
    let page = history(&server, "other", "").await;
    let text = page.to_string();
    assert!(text.contains("policy-loaded") && !text.contains("sha256") && !text.contains("demo:"));
    let last = page["entries"].as_array().unwrap().last().unwrap();
    assert_eq!(last["events"][0]["event"], "permission-removed");
    assert_eq!(json!([last["role"], last["client_ip"], last["request_id"]]), json!([null, "", ""]));
    for query in ["role=demo:user:admin", "about=demo:host:web"] {
        assert_eq!(history(&server, "other", query).await["entries"], json!([]), "{query}");
    }
}

#[tokio::test]
async fn page_reports_whether_its_range_has_expired() {
    let server = start().await;
    assert_eq!(history(&server, "demo", "").await["has_expired"], false);
    server.clock.advance(Duration::from_secs(1));
    server.set_variable("shared", "x").await;
    let oldest = server.state.applied_index();
    server.propose(Actor::Node, Command::ForgetHistory { before: oldest });
    server.clock.advance(Duration::from_secs(1));
    for (query, has_expired) in [
        ("event=permission-added".to_owned(), true),
        (format!("from={}&to=0", oldest - 1), true),
        (format!("from={oldest}"), false),
        (format!("since={}", milliseconds(server.clock.now())), false),
    ] {
        assert_eq!(history(&server, "demo", &query).await["has_expired"], has_expired, "{query}");
    }
}
