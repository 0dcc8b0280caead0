//! The sentences that describe policy changes.

use std::time::Duration;

use http::Method;
use serde_json::{Value, json};

use crate::harness::TestServer;

const ADMIN: &str = "demo/admin";
const POLICY: &str = "
- [!user ann, !user ben, !group devs, !webservice conjur/audit]
- !policy {id: team, owner: !user ann}
";

async fn start() -> TestServer {
    let server = TestServer::new();
    server.load_policy("demo", POLICY).await;
    server
}

async fn patch(server: &TestServer, policy: &str, text: &str) {
    server.clock.advance(Duration::from_millis(1));
    let path = format!("/policies/demo/policy/{policy}");
    let reply = server.send_as(ADMIN, &Method::PATCH, &path, text.to_owned()).await;
    assert_eq!(reply.status, 201, "{}", reply.text());
}

async fn newest_summary(server: &TestServer, who: &str) -> Value {
    let list = server.send_as(who, &Method::GET, "/undo/demo?all=true&limit=1", "").await.json();
    assert_eq!(list["entries"][0]["index"], server.state.applied_index());
    list["entries"][0]["summary"].clone()
}

#[tokio::test]
async fn change_of_one_or_two_kinds_has_a_sentence() {
    let server = start().await;
    for (text, expected) in [
        (
            "- !permit {role: !user ben, privileges: [execute, read], resource: !folder shop/prod}",
            Some("Granted read, execute on shop/prod/ to user:ben"),
        ),
        (
            "- !deny {role: !user ben, privilege: execute, resource: !folder shop/prod}",
            Some("Revoked execute on shop/prod/ from user:ben"),
        ),
        (
            "- !grant {role: !group devs, members: [!user ann, !user ben]}",
            Some("Added user:ann and user:ben to group:devs"),
        ),
        (
            "- !revoke {role: !group devs, member: !user ann}\n- !variable a",
            Some("Added secret a, and removed user:ann from group:devs"),
        ),
        (
            "- !host {id: shop, annotations: {authn/api-key: true}}
- !permit {role: !host shop, privilege: execute, resources: [!variable a, !folder shop]}",
            Some("Added host:shop with execute on shop/ and a"),
        ),
        (
            "- !user cy\n- !grant {role: !group devs, member: !user cy}",
            Some("Added user:cy as a member of group:devs"),
        ),
        (
            "- [!variable x/y/a, !variable x/y/b, !variable x/y/c/d, !variable x/yy]",
            Some("Added 4 secrets in x/"),
        ),
        ("- [!policy p1, !policy p2, !policy p3, !policy p4]", Some("Added 4 policies")),
        ("- !delete {record: !variable a}", Some("Deleted secret a")),
        ("- !delete {record: !host shop}", Some("Deleted host:shop")),
        (
            "- !permit {role: !user ann, privilege: read, resource: !variable x/yy}
- !permit {role: !user ben, privilege: update, resource: !variable x/yy}",
            None,
        ),
        ("- !variable {id: x/yy, owner: !group devs}\n- !variable b", None),
        ("- !variable {id: b, annotations: {note: new}}\n- !variable c", None),
        ("- [!variable d, !variable e, !group f, !webservice g]", None),
    ] {
        patch(&server, "root", text).await;
        assert_eq!(newest_summary(&server, ADMIN).await, json!(expected), "{text}");
    }
    patch(&server, "root", "- !delete {record: !variable d}").await;
    let deletion = server.state.applied_index();
    server.send_as(ADMIN, &Method::POST, &format!("/undo/demo/{deletion}"), "").await;
    assert_eq!(
        newest_summary(&server, ADMIN).await,
        format!("Undid change {deletion}: restored secret d")
    );
}

#[tokio::test]
async fn sentence_names_only_what_its_reader_may_see() {
    let server = start().await;
    let permit =
        "- !variable key\n- !permit {role: !user /ben, privilege: read, resource: !variable key}";
    patch(&server, "team", permit).await;
    patch(&server, "root", "- !delete {record: !user ben}").await;
    assert_eq!(newest_summary(&server, ADMIN).await, "Deleted user:ben");
    assert_eq!(newest_summary(&server, "demo/ann").await, "Revoked read on team/key from user:ben");
}
