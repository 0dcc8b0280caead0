//! Access at an earlier time, and the differences between two times.

use std::time::Duration;

use conclave_api_core::wire::time::milliseconds;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::journal::JournalCommand;
use conclave_domain::types::time::{Clock, LogIndex};
use http::Method;
use serde_json::{Value, json};

use crate::harness::TestServer;

const ACCESS: &str = "/access/demo/variable/app/db";
const BASE: &str = "
- !user alice
- !user auditor
- !group devs
- !group readers
- !variable app/db
- !variable apple
- !webservice conjur/audit
- !permit {role: !user auditor, privilege: read, resource: !webservice conjur/audit}
- !grant {role: !group devs, member: !user alice}
- !grant {role: !group readers, member: !group devs}
- !permit {role: !group readers, privilege: execute, resource: !variable app/db}
";

/// Also returns a time and an index before the first load.
async fn start() -> (TestServer, [String; 2]) {
    let server = TestServer::new();
    let empty = mark(&server);
    server.load_policy("demo", BASE).await;
    (server, empty)
}

fn applied(server: &TestServer) -> u64 {
    server.state.read(|view| view.applied.0)
}

/// The present as a time and as an index. Later changes get a later time.
fn mark(server: &TestServer) -> [String; 2] {
    let time = milliseconds(server.clock.now());
    server.clock.advance(Duration::from_secs(1));
    [time, applied(server).to_string()]
}

async fn patch(server: &TestServer, text: &str) {
    let reply = server
        .send_as("demo/admin", &Method::PATCH, "/policies/demo/policy/root", text.to_owned())
        .await;
    assert_eq!(reply.status, 201, "{}", reply.text());
}

async fn get_as(server: &TestServer, who: &str, path: &str, status: u16) -> Value {
    let reply = server.send_as(who, &Method::GET, path, "").await;
    assert_eq!(reply.status, status, "{who} {path}: {}", reply.text());
    assert!(!reply.text().contains("canary"));
    serde_json::from_slice(&reply.body).unwrap_or_default()
}

async fn get(server: &TestServer, path: String) -> Value {
    get_as(server, "demo/auditor", &path, 200).await
}

fn both_routes(moment: &str) -> [String; 2] {
    [format!("{ACCESS}?at={moment}"), format!("/diff/demo?from={moment}")]
}

#[tokio::test]
async fn access_shows_the_chain_of_that_time_for_a_deleted_variable() {
    let (server, empty) = start().await;
    let present = async || get_as(&server, "demo/admin", ACCESS, 200).await["roles"].take();
    let granted = (mark(&server), present().await);
    assert_eq!(granted.1[3]["role"], "demo:user:alice");
    assert_eq!(granted.1[3]["chain"].as_array().unwrap().len(), 3);
    patch(&server, "- !revoke {role: !group devs, member: !user alice}").await;
    let revoked = (mark(&server), present().await);
    assert!(!revoked.1.to_string().contains("alice"));
    patch(&server, "- !delete {record: !variable app/db}\n- !delete {record: !group devs}").await;

    for ([time, index], roles) in [(empty, json!([])), granted, revoked, (mark(&server), json!([]))]
    {
        for at in [&time, &index] {
            let found = get(&server, format!("{ACCESS}?at={at}")).await;
            assert_eq!((&found["roles"], &found["index"].to_string()), (&roles, &index));
        }
    }
}

#[tokio::test]
async fn only_current_auditors_of_the_account_see_the_past() {
    let (server, _) = start().await;
    let [time, _] = mark(&server);
    server.load_policy("other", "- !webservice conjur/audit").await;
    patch(
        &server,
        "- !deny {role: !user auditor, privilege: read, resource: !webservice conjur/audit}",
    )
    .await;
    for path in both_routes(&time) {
        for who in ["demo/alice", "demo/auditor", "other/admin"] {
            get_as(&server, who, &path, 403).await;
        }
    }
}

#[tokio::test]
async fn diff_has_the_net_changes_and_new_versions_of_the_period() {
    let (server, _) = start().await;
    let grant = |verb, privilege| {
        format!(
            "- !{verb} {{role: !user alice, privilege: {privilege}, resource: !variable app/db}}"
        )
    };
    server.set_variable("app/db", "canary-1").await;
    let [from, _] = mark(&server);
    server.set_variable("app/db", "canary-2").await;
    for text in [grant("permit", "read"), grant("permit", "update"), grant("deny", "update")] {
        patch(&server, &text).await;
    }
    patch(&server, "- !variable {id: apple, owner: !group devs}").await;
    server.load_policy("other", "- !variable canary").await;
    server.set_variable("app/db", "canary-3").await;
    let [to, _] = mark(&server);
    server.set_variable("app/db", "canary-4").await;
    patch(&server, "- !delete {record: !variable app/db}").await;

    let policy = "demo:policy:root";
    let owner = json!({
        "change": "changed", "kind": "resource", "id": "demo:variable:apple",
        "before": {"owner": "demo:user:admin", "policy": policy},
        "after": {"owner": "demo:group:devs", "policy": policy},
    });
    let permit = json!({
        "change": "added", "kind": "permission", "id": "demo:variable:app/db",
        "role": "demo:user:alice", "name": "read", "before": null, "after": {"policy": policy},
    });
    let diff =
        async |more: &str| get(&server, format!("/diff/demo?from={from}&to={to}{more}")).await;
    let all = diff("").await;
    assert_eq!(all["rows"], json!([owner, permit]));
    assert_eq!(all["variables"], json!([{"id": "demo:variable:app/db", "count": 2, "latest": 3}]));
    assert_eq!(all["variables_after"], all["from"]);
    assert_eq!(diff("&limit=1").await["rows"], json!([owner]));
    for more in ["&offset=1", "&prefix=app", "&prefix=app/", "&prefix=app/db"] {
        assert_eq!(diff(more).await["rows"], json!([permit]), "{more}");
    }

    let before = all["to"].as_u64().unwrap();
    server.propose(Actor::Node, Command::ForgetHistory { before });
    let partial = diff("").await;
    assert_eq!(partial["rows"], all["rows"]);
    assert_eq!(partial["variables"][0]["count"], 1);
    assert_eq!(partial["variables_after"], before - 1);
}

#[tokio::test]
async fn malformed_future_and_expired_moments_are_refused() {
    let (server, empty) = start().await;
    let deltas_through = Some(LogIndex(applied(&server)));
    let loaded = mark(&server);
    let invalid = ["", "yesterday", "-1", "2026-02-30", "2999-01-01", "999999"].map(both_routes);
    let reversed = format!("/diff/demo?from={}&to={}", loaded[0], empty[1]);
    for path in invalid.into_iter().flatten().chain([reversed, "/diff/demo".into()]) {
        get_as(&server, "demo/auditor", &path, 422).await;
    }
    let expire = JournalCommand::Expire { deltas_through, trash_through: None, undo_days: 7 };
    server.propose(Actor::Node, Command::Journal(expire));
    for path in empty.iter().flat_map(|at| both_routes(at)) {
        let gone = get_as(&server, "demo/auditor", &path, 410).await;
        assert_eq!(
            [gone["oldest_at"].as_str().unwrap().to_owned(), gone["oldest"].to_string()],
            loaded
        );
    }
    for path in loaded.iter().flat_map(|at| both_routes(at)) {
        get(&server, path).await;
    }
}

#[tokio::test]
async fn earlier_account_of_the_same_name_appears_empty() {
    let (server, _) = start().await;
    let [time, _] = mark(&server);
    server.set_variable("app/db", "canary").await;
    server.send_as("!/admin", &Method::DELETE, "/accounts/demo", "").await;
    let created = server.send_as("!/admin", &Method::POST, "/accounts?id=demo", "").await.json();
    let key = created["api_key"].as_str().unwrap().to_owned();
    server.api_keys.lock().unwrap().insert("demo/admin".into(), key);
    server.load_policy("demo", "- !webservice conjur/audit").await;
    for path in both_routes(&time) {
        let found = get_as(&server, "demo/admin", &path, 200).await.to_string();
        assert!(!found.contains("app/db"), "{found}");
    }
}

#[tokio::test]
async fn access_diff_and_undo_reach_back_across_a_promotion() {
    let (server, _) = start().await;
    let granted = mark(&server);
    patch(&server, "- !revoke {role: !group devs, member: !user alice}").await;
    let undo = format!("/undo/demo/{}", applied(&server));
    let promoted = server.promoted_copy();
    patch(&server, "- !user lost").await;
    server.install_snapshot_of(&promoted);
    let revoked = mark(&server);
    assert_eq!(server.send_as("demo/admin", &Method::POST, &undo, "").await.status, 200);
    for (moments, has_access) in [(granted, true), (revoked, false), (mark(&server), true)] {
        for [access, diff] in moments.map(|moment| both_routes(&moment)) {
            assert_eq!(get(&server, access).await.to_string().contains("alice"), has_access);
            let diff = get(&server, diff).await.to_string();
            assert!(diff.contains("alice") != has_access && !diff.contains("user:lost"), "{diff}");
        }
    }
}
