//! Undo of policy changes, and the lists of changes and deleted secrets.

use std::sync::atomic::Ordering;
use std::time::Duration;

use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::feature_level;
use conclave_domain::model::journal::JournalCommand;
use conclave_domain::types::time::LogIndex;
use http::Method;
use serde_json::{Value, json};

use crate::harness::console::{self, PAGE};
use crate::harness::{Reply, TestServer, basic_header};

const ADMIN: &str = "demo/admin";
const ALICE: &str = "demo/alice";
const WEB: &str = "demo/host/team/app/web";
const A: &str = "demo:variable:team/app/a";
const B: &str = "demo:variable:team/app/b";
const ROOT: &str = "
- !user alice
- !user eve
- !user auditor
- !webservice conjur/audit
- !permit {role: !user auditor, privilege: read, resource: !webservice conjur/audit}
- !policy {id: team, owner: !user alice}
";
const TEAM: &str = "
- !policy
  id: app
  body:
  - &all [!variable a, !variable b]
  - !host web
  - !permit {role: !host web, privilege: execute, resources: *all}
";
const PERMIT_EVE: &str =
    "- !permit {role: !user eve, privilege: execute, resource: !variable team/app/a}";

async fn start() -> TestServer {
    start_at(feature_level::NEWEST).await
}

async fn start_at(level: u32) -> TestServer {
    let server = TestServer::at_level(level, |_| {});
    server.load_policy("demo", ROOT).await;
    assert_eq!(load(&server, Method::PUT, "team", TEAM).await, None);
    for (id, value) in [("a", "canary-1"), ("a", "canary-2"), ("b", "canary-3")] {
        server.set_variable(&format!("team/app/{id}"), value).await;
    }
    server
}

/// Returns the index in `X-Conclave-Undo`.
async fn load(server: &TestServer, method: Method, policy: &str, text: &str) -> Option<u64> {
    server.clock.advance(Duration::from_secs(1));
    let reply = server
        .send_as(ADMIN, &method, &format!("/policies/demo/policy/{policy}"), text.to_owned())
        .await;
    expect(201, &reply);
    server.remember_api_keys(&reply);
    reply.header("x-conclave-undo").parse().ok()
}

async fn delete_app(server: &TestServer) -> u64 {
    load(server, Method::PUT, "team", "- !group typo").await.unwrap()
}

async fn undo(server: &TestServer, who: &str, entry: impl std::fmt::Display) -> Reply {
    server.send_as(who, &Method::POST, &format!("/undo/demo/{entry}"), "").await
}

async fn get(server: &TestServer, who: &str, path: &str) -> Reply {
    server.send_as(who, &Method::GET, path, "").await
}

async fn value(server: &TestServer, name: &str) -> Reply {
    get(server, WEB, &format!("/secrets/demo/variable/team/app/{name}")).await
}

#[track_caller]
fn expect(status: u16, reply: &Reply) -> Value {
    assert_eq!(reply.status, status, "{}", reply.text());
    assert!(!reply.text().contains("canary"));
    serde_json::from_slice(&reply.body).unwrap_or_default()
}

fn column(list: &Value, field: &str) -> Value {
    list.as_array().unwrap().iter().map(|item| item[field].clone()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restores_values_versions_grants_and_api_keys_as_the_dry_run_predicts() {
    let server = start().await;
    let entry = delete_app(&server).await;
    let before = server.state.state_hash().unwrap().hash;
    let preview = expect(200, &undo(&server, ALICE, format!("{entry}?dryRun=true")).await);
    expect(400, &undo(&server, ALICE, format!("{entry}?dry_run=true")).await);
    assert_eq!(server.state.state_hash().unwrap().hash, before);
    assert_eq!(column(&preview["restored"], "id"), json!(["demo:host:team/app/web", A, B]));
    assert_eq!(column(&preview["access"]["changes"], "resource"), json!([A, B]));

    let earlier = server.audit_records().len();
    let result = expect(200, &undo(&server, ALICE, entry).await);
    for field in ["rows", "restored", "superseded", "trashed"] {
        assert_eq!(result[field], preview[field]);
    }
    let records = server.audit_records().split_off(earlier);
    for (operation, count) in [("undo", 1), ("restore", 3), ("remove", 2), ("add", 10)] {
        assert_eq!(
            records.iter().filter(|record| record["operation"] == operation).count(),
            count,
            "{operation}"
        );
    }
    assert_eq!(value(&server, "a").await.text(), "canary-2");
    assert_eq!(value(&server, "a?version=1").await.text(), "canary-1");

    let redone = expect(200, &undo(&server, ALICE, &result["index"]).await);
    assert_eq!(column(&redone["trashed"], "id"), json!([A, B]));
    expect(200, &undo(&server, ALICE, &redone["index"]).await);
    assert_eq!(value(&server, "b").await.text(), "canary-3");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fills_redeclared_variables_and_keeps_newer_values_and_keys() {
    let server = start().await;
    let entry = delete_app(&server).await;
    load(&server, Method::PUT, "team", TEAM).await;
    server.set_variable("team/app/b", "newer").await;
    assert_eq!(
        column(&get(&server, ALICE, "/trash/demo").await.json()["secrets"], "id"),
        json!([A])
    );
    let result = expect(200, &undo(&server, ALICE, entry).await);
    assert_eq!(result["restored"], json!([{"kind": "value", "id": A, "count": 2}]));
    assert_eq!(column(&result["superseded"], "id"), json!(["demo:host:team/app/web", B]));
    assert_eq!(value(&server, "a").await.text(), "canary-2");
    assert_eq!(value(&server, "b").await.text(), "newer");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn later_permit_blocks_the_values_until_it_is_revoked() {
    let server = start().await;
    let entry = delete_app(&server).await;
    load(&server, Method::PUT, "team", TEAM).await;
    load(&server, Method::POST, "root", PERMIT_EVE).await;
    let refusal = expect(409, &undo(&server, ADMIN, entry).await);
    assert_eq!(column(&refusal["conflicts"], "reason"), json!(["wider-access"]));
    assert_eq!(refusal["conflicts"][0]["resource"], A);
    expect(404, &value(&server, "a").await);
    load(&server, Method::PATCH, "root", &PERMIT_EVE.replace("!permit", "!deny")).await;
    expect(200, &undo(&server, ADMIN, entry).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn conflicts_protect_later_rows_without_naming_hidden_ones() {
    let server = start().await;
    let creation = get(&server, ALICE, "/undo/demo").await.json()["entries"][0]["index"].clone();
    let permit = "- !permit {role: !user eve, privilege: update, resource: !policy team}";
    load(&server, Method::POST, "root", permit).await;
    let reply = undo(&server, ALICE, &creation).await;
    assert_eq!(column(&expect(409, &reply)["conflicts"], "resource"), json!([A, B]));
    let reply = undo(&server, "demo/eve", &creation).await;
    assert_eq!(column(&expect(409, &reply)["conflicts"], "resource"), json!([null]));
    assert!(!reply.text().contains("team/app"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn grants_of_other_branches_and_accounts_are_skipped_and_left_to_their_policies() {
    let server = start().await;
    load(&server, Method::POST, "root", PERMIT_EVE).await;
    let foreign = "- !variable x\n- !permit {role: !host {account: demo, id: /team/app/web}, privilege: read, resource: !variable x}";
    server.load_policy("other", foreign).await;
    let entry = delete_app(&server).await;
    let before = server.state.state_hash().unwrap().hash;
    for who in ["demo/eve", "demo/auditor"] {
        expect(403, &undo(&server, who, entry).await);
        expect(403, &undo(&server, who, format!("{entry}?dryRun=true")).await);
        assert_eq!(get(&server, who, "/trash/demo").await.json()["secrets"], json!([]));
    }
    assert_eq!(server.state.state_hash().unwrap().hash, before);
    assert_eq!(
        column(&get(&server, ALICE, "/trash/demo").await.json()["secrets"], "id"),
        json!([A, B])
    );

    let reply = undo(&server, ALICE, entry).await;
    let result = expect(200, &reply);
    assert_eq!(column(&result["skipped"], "reason"), json!(["forbidden"]));
    assert_eq!(
        (&result["skipped"][0]["role"], &result["skipped_hidden"]),
        (&json!("demo:user:eve"), &json!(1))
    );
    assert!(!reply.text().contains("other:"));
    assert_eq!(value(&server, "a").await.text(), "canary-2");
    let read_by_eve =
        async || get(&server, "demo/eve", "/secrets/demo/variable/team/app/a").await.status;
    assert_eq!(read_by_eve().await, 404);

    let is_listed = async |who| {
        let entries = column(&get(&server, who, "/undo/demo").await.json()["entries"], "index");
        entries.as_array().unwrap().contains(&json!(entry))
    };
    assert_eq!((is_listed(ALICE).await, is_listed(ADMIN).await), (false, true));
    assert_eq!(
        column(&expect(200, &undo(&server, ADMIN, entry).await)["rows"], "role"),
        json!(["demo:user:eve"])
    );
    assert_eq!(read_by_eve().await, 200);
    assert!(!is_listed(ADMIN).await);
    assert_eq!(
        expect(409, &undo(&server, ADMIN, entry).await)["conflicts"][0]["reason"],
        "already-undone"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn grant_that_another_policy_has_repeated_stays_and_does_not_block_the_values() {
    let server = start().await;
    let statement = |verb: &str, folder: &str| {
        format!("- !{verb} {{role: !user /eve, privilege: execute, resource: !folder {folder}}}")
    };
    let entry = load(&server, Method::PUT, "team", &statement("permit", "app")).await.unwrap();
    load(&server, Method::PATCH, "team", &statement("deny", "app")).await;
    load(&server, Method::POST, "root", &statement("permit", "team/app")).await;

    let conflicts = expect(409, &undo(&server, ADMIN, entry).await)["conflicts"].take();
    assert_eq!(column(&conflicts, "reason"), json!(["wider-access"]));
    let result = expect(200, &undo(&server, ALICE, entry).await);
    assert_eq!(column(&result["skipped"], "reason"), json!(["replaced"]));
    assert_eq!(value(&server, "a").await.text(), "canary-2");
    assert_eq!(get(&server, "demo/eve", "/secrets/demo/variable/team/app/a").await.status, 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn later_revocations_are_skipped_and_the_values_are_restored() {
    let server = start().await;
    load(&server, Method::POST, "root", PERMIT_EVE).await;
    let first_key = server.api_key(WEB);
    let entry = delete_app(&server).await;
    load(&server, Method::PUT, "team", TEAM).await;
    load(&server, Method::POST, "root", PERMIT_EVE).await;
    load(&server, Method::PATCH, "root", &PERMIT_EVE.replace("!permit", "!deny")).await;
    load(&server, Method::PATCH, "team", "- !delete {record: !host app/web}").await;
    let result = expect(200, &undo(&server, ADMIN, entry).await);
    assert_eq!(column(&result["restored"], "id"), json!([A, B]));
    assert_eq!(column(&result["skipped"], "reason"), json!(vec!["removed"; 4]));
    expect(404, &get(&server, "demo/eve", "/secrets/demo/variable/team/app/a").await);
    let login = "/authn/demo/host%2Fteam%2Fapp%2Fweb/authenticate";
    expect(401, &server.send(&Method::POST, login, &[], first_key).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn undoing_the_reload_first_restores_everything_but_the_tokens() {
    let server = start().await;
    load(&server, Method::POST, "root", PERMIT_EVE).await;
    let (key, token) = (server.api_key(WEB), server.auth_header(WEB).await);
    let entry = delete_app(&server).await;
    let reload = load(&server, Method::PUT, "team", TEAM).await.unwrap();
    let preview = expect(200, &undo(&server, ADMIN, format!("{entry}?dryRun=true")).await);
    assert_eq!(column(&preview["skipped"], "reason"), json!(["replaced"]));
    expect(200, &undo(&server, ADMIN, reload).await);
    assert_eq!(expect(200, &undo(&server, ADMIN, entry).await)["skipped"], json!([]));
    expect(401, &server.send(&Method::GET, "/whoami", &[("authorization", &token)], "").await);
    server.api_keys.lock().unwrap().insert(WEB.to_owned(), key);
    assert_eq!(value(&server, "a").await.text(), "canary-2");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_admin_reverts_its_own_restriction() {
    for level in [feature_level::REVOCATION - 1, feature_level::NEWEST] {
        let server = start_at(level).await;
        load(
            &server,
            Method::POST,
            "root",
            "- !permit {role: !user eve, privilege: update, resource: !policy root}",
        )
        .await;
        load(&server, Method::PATCH, "root", "- !user {id: admin, restricted_to: [192.0.2.0/24]}")
            .await;
        let entry = server.state.applied_index();
        expect(403, &undo(&server, "demo/eve", entry).await);
        expect(200, &undo(&server, ADMIN, entry).await);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn owner_of_one_branch_learns_nothing_of_another() {
    let server = start().await;
    load(&server, Method::POST, "root", "- !policy {id: hidden, owner: !user eve}").await;
    load(&server, Method::POST, "hidden", "- !variable key").await;
    server.set_variable("hidden/key", "canary").await;
    let delete =
        "- !delete {record: !variable hidden/key}\n- !delete {record: !variable team/app/a}";
    let entry = load(&server, Method::PATCH, "root", delete).await.unwrap();
    load(&server, Method::POST, "hidden", "- !variable key").await;
    server.set_variable("hidden/key", "newer").await;
    let mut replies = vec![undo(&server, ALICE, format!("{entry}?dryRun=true")).await];
    for path in [&format!("/undo/demo/{entry}"), "/undo/demo", "/trash/demo"] {
        replies.push(get(&server, ALICE, path).await);
    }
    for reply in replies {
        expect(200, &reply);
        assert!(reply.text().contains(A) && !reply.text().contains(":hidden"), "{}", reply.text());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn branch_that_was_declared_for_another_owner_inherits_nothing() {
    for body in ["- !policy app", TEAM] {
        let server = start().await;
        let delete = "[!delete {record: !variable team/app/a}, !delete {record: !host team/app/web}, !delete {record: !user auditor}]";
        let entry = load(&server, Method::PATCH, "root", delete).await.unwrap();
        load(&server, Method::PATCH, "root", "- !delete {record: !policy team}").await;
        load(&server, Method::POST, "root", "- !policy {id: team, owner: !user eve}").await;
        load(&server, Method::POST, "team", body).await;
        let result = expect(200, &undo(&server, ADMIN, entry).await);
        assert_eq!(column(&result["restored"], "id"), json!(["demo:user:auditor"]));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_user_with_the_name_of_the_old_owner_inherits_nothing() {
    for (body, is_one_change) in
        [("- !policy app", true), (TEAM, true), ("- !policy app", false), (TEAM, false)]
    {
        let server = start().await;
        load(&server, Method::POST, "team", "- !variable {id: lent, owner: !user /eve}").await;
        let earlier = if is_one_change { None } else { Some(delete_app(&server).await) };
        let last = load(&server, Method::PATCH, "root", "- !delete {record: !user alice}").await;
        let entry = earlier.or(last).unwrap();
        load(&server, Method::POST, "root", ROOT).await;
        load(&server, Method::POST, "team", body).await;
        expect(409, &undo(&server, ADMIN, entry).await);
        let path = "/secrets/demo/variable/team/app/a";
        expect(404, &get(&server, ALICE, path).await);

        load(&server, Method::PATCH, "root", "- !policy {id: team, owner: !user admin}").await;
        load(&server, Method::POST, "team", TEAM).await;
        expect(200, &undo(&server, ADMIN, entry).await);
        assert_eq!(get(&server, ADMIN, path).await.text(), "canary-2");
        expect(404, &get(&server, ALICE, path).await);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn permit_of_a_new_user_with_an_old_name_blocks_the_values() {
    let roles = "- !user eve\n- !group {id: g, owner: !user eve}";
    let permits = ["!user eve", "!group g"].into_iter().flat_map(|role| {
        ["!variable team/app/a", "!folder team"].map(|resource| {
            format!("- !permit {{role: {role}, privilege: execute, resource: {resource}}}")
        })
    });
    for permit in permits {
        let server = start().await;
        load(&server, Method::POST, "root", &format!("{roles}\n{permit}")).await;
        let entry = delete_app(&server).await;
        load(&server, Method::PATCH, "root", "- !delete {record: !user eve}").await;
        load(&server, Method::PUT, "team", TEAM).await;
        load(&server, Method::POST, "root", &format!("{roles}\n{permit}")).await;
        let refusal = expect(409, &undo(&server, ADMIN, entry).await);
        assert_eq!(column(&refusal["conflicts"], "reason"), json!(["wider-access"]));
        load(&server, Method::PATCH, "root", &permit.replace("!permit", "!deny")).await;
        expect(200, &undo(&server, ADMIN, entry).await);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn preview_names_the_readers_of_redeclared_variables() {
    let server = start().await;
    let entry = delete_app(&server).await;
    load(&server, Method::PUT, "team", TEAM).await;
    server.set_variable("team/app/b", "newer").await;
    let preview = expect(200, &undo(&server, ADMIN, format!("{entry}?dryRun=true")).await);
    let changes = &preview["access"]["changes"];
    assert_eq!(column(changes, "role"), json!(["demo:host:team/app/web", "demo:user:alice"]));
    assert_eq!(column(changes, "resource"), json!([A, A]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn preview_names_the_owners_of_a_redeclared_branch() {
    let server = start().await;
    let entry = delete_app(&server).await;
    load(&server, Method::PUT, "team", "- !policy app").await;
    let mut preview = expect(200, &undo(&server, ADMIN, format!("{entry}?dryRun=true")).await);
    let changes = &mut preview["access"]["changes"];
    changes.as_array_mut().unwrap().retain(|change| change["role"] == "demo:user:alice");
    assert_eq!(column(changes, "resource"), json!([A, B]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn owner_restores_users_and_branches_that_root_declared() {
    let server = start().await;
    let text = "- !policy {id: shop, owner: !user alice, body: [!user erin, !variable {id: v, owner: !user erin}, !policy {id: sub, body: [!variable k]}]}";
    server.load_policy("demo", text).await;
    let token = server.auth_header(ALICE).await;
    let headers =
        [("authorization", token.as_str()), ("accept", "application/x.secretsmgr.v2beta+json")];
    for (variable, method, uri, body) in [
        ("shop/v", Method::PATCH, "/policies/demo/policy/shop", "- !delete {record: !user erin}"),
        ("shop/sub/k", Method::DELETE, "/branches/demo/shop/sub", ""),
    ] {
        server.set_variable(variable, "canary").await;
        assert!(server.send(&method, uri, &headers, body).await.status.is_success());
        expect(200, &undo(&server, ALICE, server.state.applied_index()).await);
        assert_eq!(
            get(&server, ALICE, &format!("/secrets/demo/variable/{variable}")).await.text(),
            "canary"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rules_for_new_roles_apply_to_an_undo() {
    let server = start().await;
    let entry = delete_app(&server).await;
    let mut settings = conclave_api::Settings::clone(&server.app.settings());
    settings.policy_rules.hosts_need_api_key_annotation = true;
    server.app.change_settings(settings).unwrap();
    expect(422, &undo(&server, ADMIN, entry).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restored_password_is_named() {
    let server = start().await;
    let basic = basic_header("eve", &server.api_key("demo/eve"));
    let headers = [("authorization", basic.as_str())];
    expect(
        204,
        &server
            .send(&Method::PUT, "/authn/demo/password", &headers, "Correct-Horse-9-Battery")
            .await,
    );
    let entry =
        load(&server, Method::PATCH, "root", "- !delete {record: !user eve}").await.unwrap();
    for request in [format!("{entry}?dryRun=true"), entry.to_string()] {
        let result = expect(200, &undo(&server, ADMIN, request).await);
        assert_eq!(column(&result["restored"], "kind"), json!(["api-key", "password"]));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn expired_change_is_gone_and_names_the_oldest_valid_one() {
    let server = start().await;
    let entry = delete_app(&server).await;
    server.clock.advance(Duration::from_hours(7 * 24));
    let newer = load(&server, Method::PUT, "team", "- !group other").await.unwrap();
    assert_eq!(expect(410, &undo(&server, ADMIN, entry).await)["oldest"], newer);
    assert_eq!(get(&server, ADMIN, "/trash/demo").await.json()["secrets"], json!([]));
    for invalid in ["x", "-1", "999", "18446744073709551615", "1?dryRun=yes"] {
        expect(422, &undo(&server, ADMIN, invalid).await);
    }
    let without_journal = TestServer::at_level(feature_level::JOURNAL - 1, |_| {});
    expect(503, &undo(&without_journal, ADMIN, 1).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lists_are_paged_and_show_other_roles_changes_to_auditors_only() {
    let server = start().await;
    let entry = delete_app(&server).await;
    let first = expect(200, &get(&server, ALICE, "/trash/demo?limit=1").await);
    let path = format!("/trash/demo?limit=1&cursor={}", first["next"].as_str().unwrap());
    let last = expect(200, &get(&server, ALICE, &path).await);
    assert_eq!(
        json!([first["secrets"][0]["id"], last["secrets"][0]["id"], last["next"]]),
        json!([A, B, null])
    );

    let first = expect(200, &get(&server, ADMIN, "/undo/demo?limit=1").await);
    assert_eq!(column(&first["entries"], "index"), json!([entry]));
    let last =
        expect(200, &get(&server, ADMIN, &format!("/undo/demo?before={}", first["next"])).await);
    assert_eq!(column(&last["entries"], "policy"), json!(["demo:policy:team", "demo:policy:root"]));

    expect(200, &undo(&server, ALICE, entry).await);
    for (who, can_undo, status) in [
        (ALICE, json!([true, false, true]), 200),
        // The oldest entry is the creation of the account.
        ("demo/auditor", json!([false, false, false, false, false]), 200),
        ("demo/eve", json!([]), 404),
    ] {
        let page = expect(200, &get(&server, who, "/undo/demo?all=true").await);
        assert_eq!(column(&page["entries"], "can_undo"), can_undo, "{who}");
        expect(status, &get(&server, who, &format!("/undo/demo/{entry}")).await);
    }
    for path in ["/undo/demo?before=x", "/undo/demo?all=1", "/trash/demo?cursor=1"] {
        expect(422, &get(&server, ALICE, path).await);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retries_return_the_first_result_and_a_concurrent_undo_conflicts() {
    let server = start().await;
    server.consensus.lost_replies.store(1, Ordering::SeqCst);
    let path = format!("/undo/demo/{}", delete_app(&server).await);
    let token = server.auth_header(ALICE).await;
    let headers = [("authorization", token.as_str()), ("idempotency-key", "once")];
    server.consensus.lost_replies.store(1, Ordering::SeqCst);
    let first = expect(200, &server.send(&Method::POST, &path, &headers, "").await);
    assert_eq!(expect(200, &server.send(&Method::POST, &path, &headers, "").await), first);

    let entry = first["index"].as_u64().unwrap();
    let rival =
        server.envelope(Actor::Node, Command::Journal(JournalCommand::Undo(LogIndex(entry))));
    server.consensus.commit_first.lock().unwrap().push(rival);
    let refusal = expect(409, &undo(&server, ALICE, entry).await);
    assert_eq!(refusal["conflicts"][0]["reason"], "already-undone");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn console_needs_reauthentication_only_for_credentials_and_login_settings() {
    let server = start().await;
    server.load_policy("demo", "- !variable conjur/authn-jwt/ci/issuer").await;
    let login = json!({"login": "admin", "password": server.api_key(ADMIN)});
    let cookie = console::cookie(&console::log_in(&server, &login).await);
    let headers = [PAGE[0], PAGE[1], ("cookie", &cookie)];
    for (record, needs_proof) in [
        ("!variable team/app/a", false),
        ("!user eve", true),
        ("!variable conjur/authn-jwt/ci/issuer", true),
    ] {
        let text = format!("- !delete\n  record: {record}");
        let entry = load(&server, Method::PATCH, "root", &text).await.unwrap();
        for is_dry_run in [true, false] {
            let path = format!("/ui/api/undo/demo/{entry}?dryRun={is_dry_run}");
            let reply = console::send(&server, &Method::POST, &path, &headers, &Value::Null).await;
            if needs_proof && !is_dry_run {
                assert_eq!(reply.json()["error"]["code"], "reauthentication_required");
            } else {
                expect(200, &reply);
            }
        }
    }
}
