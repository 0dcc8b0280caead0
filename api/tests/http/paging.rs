//! Pages of a large policy change: the entry is decoded once, and each page obeys the current permissions.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::journal::JournalCommand;
use conclave_domain::types::time::LogIndex;
use http::Method;
use serde_json::Value;

use crate::harness::TestServer;

const ADMIN: &str = "demo/admin";
const ALICE: &str = "demo/alice";
const EVE: &str = "demo/eve";
const ROOT: &str = "
- !user alice
- !user eve
- !policy {id: team, body: [!policy a, !policy b]}
- !webservice conjur/audit
- !permit {role: !user alice, privilege: update, resources: [!policy team/a, !policy team/b]}
";

async fn start() -> TestServer {
    let server = TestServer::new();
    server.load_policy("demo", ROOT).await;
    server
}

/// Returns the index of the change.
async fn load(server: &TestServer, method: Method, policy: &str, text: String) -> u64 {
    let reply =
        server.send_as(ADMIN, &method, &format!("/policies/demo/policy/{policy}"), text).await;
    assert_eq!(reply.status, 201, "{}", reply.text());
    server.state.applied_index()
}

async fn add_variables(server: &TestServer, policy: &str, count: usize) -> u64 {
    let lines = (0..count).map(|at| format!("- !variable v{at}\n"));
    load(server, Method::POST, policy, lines.collect::<Vec<_>>().concat()).await
}

/// Deletes the variables of both branches in one change.
async fn delete_branches(server: &TestServer, count: usize) -> u64 {
    let delete =
        |at| ["a", "b"].map(|branch| format!("- !delete {{record: !variable {branch}/v{at}}}\n"));
    load(server, Method::PATCH, "team", (0..count).flat_map(delete).collect()).await
}

async fn get(server: &TestServer, who: &str, path: &str, status: u16) -> Value {
    let reply = server.send_as(who, &Method::GET, path, "").await;
    assert_eq!(reply.status, status, "{path}: {}", reply.text());
    serde_json::from_slice(&reply.body).unwrap_or_default()
}

/// A page that decoded its entry again would add it to the cache again.
fn cache_additions(server: &TestServer) -> u64 {
    server.app.page_cache.additions()
}

fn items(page: &Value, field: &str) -> Vec<Value> {
    page[field].as_array().unwrap().clone()
}

#[tokio::test]
async fn pages_of_rows_add_up_to_the_whole_and_decode_it_once() {
    let server = start().await;
    let entry = add_variables(&server, "team/a", 900).await;
    let diff = format!("/diff/demo?from={}&to={entry}&", entry - 1);
    let change = format!("/undo/demo/{entry}?");
    for (who, path) in [(ADMIN, &diff), (ADMIN, &change), (ALICE, &change)] {
        let before = cache_additions(&server);
        let whole = items(&get(&server, who, &format!("{path}limit=1000"), 200).await, "rows");
        assert_eq!((whole.len(), cache_additions(&server)), (900, before));
        let mut rows = Vec::new();
        for offset in [0, 300, 600] {
            let page = get(&server, who, &format!("{path}limit=300&offset={offset}"), 200).await;
            rows.extend(items(&page, "rows"));
            load(&server, Method::POST, "team/b", format!("- !variable n{before}-{offset}")).await;
            assert_eq!(cache_additions(&server), before + 1);
        }
        assert_eq!(rows, whole);
    }
    assert_eq!(get(&server, ADMIN, &format!("{diff}prefix=team/b"), 200).await["count"], 0);
    get(&server, ALICE, &diff, 403).await;
    get(&server, EVE, &change, 404).await;

    let (deltas_through, trash_through) = (Some(LogIndex(entry)), None);
    let expiry = JournalCommand::Expire { deltas_through, trash_through, undo_days: 7 };
    server.propose(Actor::Node, Command::Journal(expiry));
    for path in [diff, change] {
        get(&server, ADMIN, &path, 410).await;
    }
}

#[tokio::test]
async fn revocation_between_two_pages_hides_the_rows_of_that_branch() {
    let server = start().await;
    for branch in ["team/a", "team/b"] {
        add_variables(&server, branch, 300).await;
    }
    let change = format!("/undo/demo/{}?limit=100", delete_branches(&server, 300).await);
    assert_eq!(get(&server, ALICE, &change, 200).await["count"], 600);
    let mut page = get(&server, ALICE, "/trash/demo?limit=100", 200).await;
    let cached = cache_additions(&server);

    let denial = "- !deny {role: !user alice, privilege: update, resource: !policy team/b}";
    load(&server, Method::PATCH, "root", denial.to_owned()).await;

    let mut secrets = items(&page, "secrets");
    while let Some(cursor) = page["next"].as_str() {
        page = get(&server, ALICE, &format!("/trash/demo?limit=100&cursor={cursor}"), 200).await;
        secrets.extend(items(&page, "secrets"));
        assert_eq!(cache_additions(&server), cached);
    }
    let ids: BTreeSet<_> = secrets.iter().map(|secret| secret["id"].as_str().unwrap()).collect();
    assert_eq!((secrets.len(), ids.len()), (300, 300));
    assert!(ids.iter().all(|id| id.starts_with("demo:variable:team/a/")));
    assert_eq!(get(&server, ALICE, &change, 200).await["count"], 300);
}

#[tokio::test]
async fn history_continues_within_an_entry_until_that_is_forgotten() {
    let server = start().await;
    let entry = add_variables(&server, "team/a", 9000).await;
    let last = add_variables(&server, "team/b", 1).await;
    let (mut position, mut resources) = (Some((entry, 0)), Vec::new());
    while let Some((from, event)) = position {
        let path = format!("/history?event=resource-added&from={from}&from_event={event}");
        let page = get(&server, ADMIN, &path, 200).await;
        let events = items(&page, "entries").into_iter().flat_map(|entry| items(&entry, "events"));
        resources.extend(events.map(|event| event["resource"].as_str().unwrap().to_owned()));
        position =
            page["next"].as_u64().map(|next| (next, page["next_event"].as_u64().unwrap_or(0)));
        assert_eq!(cache_additions(&server), 1);
    }
    assert_eq!((resources.len(), BTreeSet::from_iter(&resources).len()), (9001, 9001));

    server.propose(Actor::Node, Command::ForgetHistory { before: entry });
    for _ in 0..2 {
        let page = get(&server, ADMIN, &format!("/history?from={entry}&from_event=10"), 200).await;
        assert_eq!(page["oldest"], entry);
        assert_eq!(cache_additions(&server), 2);
    }

    server.propose(Actor::Node, Command::ForgetHistory { before: last });
    let page = get(&server, ADMIN, &format!("/history?from={entry}&from_event=10"), 200).await;
    assert_eq!(page["entries"][0]["index"], last);
}

#[tokio::test]
async fn pages_of_past_access_rewind_the_journal_once() {
    let server = start().await;
    let permit = |at| {
        format!(
            "- !group g{at}\n- !permit {{role: !group g{at}, privilege: execute, resource: !variable v0}}\n"
        )
    };
    add_variables(&server, "team/a", 1).await;
    let entry = load(&server, Method::POST, "team/a", (0..500).map(permit).collect()).await;
    delete_branches(&server, 1).await;
    let path = format!("/access/demo/variable/team/a/v0?at={entry}");
    let whole = items(&get(&server, ADMIN, &format!("{path}&limit=1000"), 200).await, "roles");
    let mut roles = Vec::new();
    for offset in [0, 200, 400] {
        let page = get(&server, ADMIN, &format!("{path}&limit=200&offset={offset}"), 200).await;
        roles.extend(items(&page, "roles"));
    }
    assert!(whole.len() > 500);
    assert_eq!((roles, cache_additions(&server)), (whole, 1));
    get(&server, ALICE, &path, 403).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lists_skip_unrelated_changes_and_follow_a_new_privilege() {
    let server = start().await;
    let mut own = vec![add_variables(&server, "team%2Fa", 1).await];
    for number in 0..600 {
        load(&server, Method::POST, "team", format!("- !variable n{number}")).await;
        if number % 250 == 0 {
            get(&server, ALICE, "/undo/demo", 200).await;
        }
    }
    own.insert(0, load(&server, Method::PUT, "team%2Fa", "- !group g".to_owned()).await);
    let listed = async |who| {
        let page = get(&server, who, "/undo/demo?limit=1000", 200).await;
        let entries = page["entries"].as_array().unwrap().iter();
        entries.map(|entry| entry["index"].as_u64().unwrap()).collect::<Vec<_>>()
    };
    for _ in 0..2 {
        assert_eq!(listed(ALICE).await, own);
        let trash = get(&server, ALICE, "/trash/demo", 200).await;
        assert_eq!(trash["secrets"][0]["id"], "demo:variable:team/a/v0");
    }
    let mut visited = 0;
    let scanned = server.app.journal_index.scan(
        &server.state.current().view(),
        (LogIndex(own[1]), LogIndex(u64::MAX)),
        |id, _| id.identifier() == "team/a",
        |_| {
            visited += 1;
            ControlFlow::Continue(())
        },
    );
    scanned.unwrap();
    assert!((1..=256).contains(&visited), "{visited}");

    server
        .update_root("- !permit {role: !user eve, privilege: update, resource: !policy team}")
        .await;
    assert_eq!(listed(EVE).await.len(), 600);
}
