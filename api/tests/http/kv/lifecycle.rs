//! Empty secrets, settings, and Vault's way of deleting, undeleting and destroying versions.

use std::ops::ControlFlow;
use std::time::Duration;

use conclave_domain::model::effect::Row;
use conclave_domain::model::feature_level;
use conclave_domain::model::records::Version;
use conclave_domain::types::id::Id;
use http::Method;
use serde_json::{Value, json};

use super::fixture::{Kv, Status as _, permit};

const ROOT: &str = "PATCH /policies/demo/policy/root";
const FIRST: &str = r#"{"versions":[1]}"#;
const ANNOTATIONS: &str = "
- !policy {id: secret, annotations: {kv/deletion: vault}}
- !policy {id: team/kv, annotations: {kv/deletion: vault}}
";

async fn start() -> Kv {
    let kv = Kv::start().await;
    kv.conjur(ROOT, ANNOTATIONS).await.is(201);
    kv
}

async fn change(kv: &Kv, action: &str, versions: &[u32]) {
    let body = json!({ "versions": versions }).to_string();
    kv.call("admin", &format!("PUT secret/{action}/a"), &body).await.is(204);
}

/// Deletes a variable of a mount, and returns the request that undoes this.
async fn move_to_trash(kv: &Kv, mount: &str, variable: &str) -> String {
    let removal = format!("- !delete {{record: !variable {variable}}}");
    let reply = kv.conjur(&format!("PATCH /policies/demo/policy/{mount}"), removal).await;
    format!("POST /undo/demo/{}", reply.is(201).header("x-conclave-undo"))
}

async fn metadata(kv: &Kv) -> Value {
    kv.data("admin", "GET secret/metadata/a").await
}

/// Whether the disk has a value, which key rotation must then find.
#[expect(clippy::disallowed_methods, reason = "no route returns a deleted value")]
fn is_stored(kv: &Kv, variable: &str, version: u32) -> bool {
    let id: Id = format!("demo:variable:{variable}").parse().unwrap();
    kv.state.read(|view| view.stored_value(&id, Version(version)).unwrap().is_some())
}

fn values_in_trash(kv: &Kv) -> usize {
    kv.state.read(|view| {
        let mut count = 0;
        let scan = view.journal().all_trash(None, |_, row| {
            count += usize::from(matches!(row, Row::SecretValue(..)));
            Ok(ControlFlow::Continue(()))
        });
        scan.unwrap();
        count
    })
}

/// The routes that return the current value of `secret/a/k`, followed by those that return its first version.
const READS: [&str; 9] = [
    "GET /v1/secret/data/a",
    "GET /v1/conjur/secret/a",
    "GET /secrets/demo/variable/secret/a/k",
    "GET /secrets?variable_ids=demo:variable:secret/a/k",
    "GET /folder-exports/demo/secret/a?format=json",
    "GET /v1/secret/subkeys/a",
    "GET /v1/secret/subkeys/a?version=1",
    "GET /v1/secret/data/a?version=1",
    "GET /secrets/demo/variable/secret/a/k?version=1",
];

async fn revealing(kv: &Kv) -> Vec<&'static str> {
    let mut found = Vec::new();
    for request in READS {
        let reply = match request.strip_prefix("GET /v1/") {
            Some(path) => kv.call("admin", &format!("GET {path}"), "").await,
            None => kv.conjur(request, "").await,
        };
        assert!(!reply.status.is_server_error(), "{request}: {}", reply.text());
        found.extend(reply.text().contains("canary").then_some(request));
    }
    found
}

#[tokio::test]
async fn no_route_returns_a_deleted_version_until_it_is_undeleted() {
    let kv = start().await;
    let data = json!({"k": {"canary": 1}});
    kv.put("a", data.clone()).await;
    kv.put("b", json!({"k": "other"})).await;
    assert_eq!(revealing(&kv).await, READS);
    kv.call("writer", "DELETE secret/data/a", "").await.is(204);
    assert_eq!(revealing(&kv).await, [""; 0]);
    assert!(is_stored(&kv, "secret/a/k", 1));
    let deleted = kv.call("reader", "GET secret/data/a", "").await.is(404).json();
    assert_eq!(deleted["data"]["metadata"]["version"], 1);
    assert_ne!(deleted["data"]["metadata"]["deletion_time"], "");
    assert_eq!(kv.data("reader", "LIST secret/metadata").await["keys"], json!(["a", "b"]));
    kv.refuses("writer", "PATCH secret/data/a", r#"{"data":{"x":1}}"#, 404).await;
    kv.refuses("writer", "PUT secret/data/a", r#"{"data":{},"options":{"cas":0}}"#, 400).await;
    kv.refuses("reader", "PUT secret/undelete/a", r#"{"versions":[1]}"#, 403).await;
    let details = "GET /resources/demo/variable/secret/a/k?details=true";
    assert_eq!(kv.conjur(details, "").await.json()["secrets"][0]["deleted"], true);

    change(&kv, "undelete", &[1]).await;
    assert_eq!(kv.conjur(details, "").await.json()["secrets"][0]["deleted"], Value::Null);
    assert_eq!(revealing(&kv).await, READS);
    assert_eq!(kv.get("a").await, data);
    change(&kv, "destroy", &[1]).await;
    change(&kv, "undelete", &[1]).await;
    assert_eq!(revealing(&kv).await, [""; 0]);
    assert!(!is_stored(&kv, "secret/a/k", 1));
    assert_eq!(metadata(&kv).await["versions"]["1"]["destroyed"], true);
    kv.put("a", json!({})).await;
    assert_eq!(kv.get("a").await, json!({}));
}

#[tokio::test]
async fn deleted_secret_is_neither_copied_nor_compared_and_can_be_written_again() {
    let kv = start().await;
    kv.put("a", json!({"shared": "s"})).await;
    kv.put("a", json!({"shared": "s", "own": "o"})).await;
    kv.put("a/below", json!({"live": "l"})).await;
    kv.call("admin", "DELETE secret/data/a", "").await.is(204);

    let token = kv.auth_header("demo/admin").await;
    let headers = [("authorization", token.as_str()), ("content-type", "application/json")];
    let copy = r#"{"copy_from":"secret/a"}"#;
    kv.send(&Method::POST, "/folders/demo/secret/b", &headers, copy).await.is(200);
    for (key, status) in [("below/live", 200), ("shared", 404), ("own", 404)] {
        kv.variable(&format!("secret/b/{key}")).await.is(status);
    }

    kv.put("b", json!({"shared": "s", "own": "o"})).await;
    let diff = kv.conjur("GET /folder-diffs/demo/secret/a?with=secret/b", "").await.is(200).json();
    let keys = diff["keys"].as_array().unwrap();
    assert_eq!(keys.len(), 3, "{diff}");
    for key in keys {
        let is_equal = key["cells"][0]["value_group"] == key["cells"][1]["value_group"];
        assert_eq!(is_equal, key["name"] == "below/live", "{diff}");
    }

    kv.set_variable("secret/a/own", "o").await;
    assert_eq!(kv.get("a").await, json!({"own": "o"}));
    kv.variable("secret/a/own?version=1").await.is(404);
}

#[tokio::test]
async fn watchers_learn_of_a_deletion() {
    let kv = start().await;
    kv.put("a", json!({"k": "v"})).await;
    let batch = "/secrets?variable_ids=demo:variable:secret/a/k";
    let known = kv.conjur(&format!("GET {batch}"), "").await;
    let before = kv.state.applied_index();
    kv.call("admin", "DELETE secret/data/a", "").await.is(204);

    let token = kv.auth_header("demo/reader").await;
    let headers = [
        ("authorization", token.as_str()),
        ("accept", "application/json"),
        ("if-none-match", known.header("etag")),
    ];
    kv.send(&Method::GET, batch, &headers, "").await.is(404);
    let uri = format!("/events?after={before}&event=secret-availability-changed");
    let events = kv.send(&Method::GET, &uri, &headers[..2], "").await.is(200).text();
    assert!(events.contains(r#""availability":"deleted""#), "{events}");
}

#[tokio::test]
async fn shared_value_is_readable_while_a_live_version_contains_it() {
    let kv = start().await;
    kv.put("a", json!({"shared": "s", "own": "1"})).await;
    kv.set_variable("secret/a/own", "2").await;
    change(&kv, "delete", &[2]).await;
    for id in ["shared", "own", "own?version=2"] {
        kv.variable(&format!("secret/a/{id}")).await.is(404);
    }
    kv.variable("secret/a/shared?version=1").await.is(200);
    assert_eq!(kv.get("a?version=1").await, json!({"shared": "s", "own": "1"}));

    kv.set_variable("secret/a/own", "3").await;
    change(&kv, "undelete", &[2]).await;
    assert_eq!(kv.get("a?version=2").await, json!({"shared": "s", "own": "2"}));
    assert_eq!(kv.get("a").await, json!({"own": "3"}));
    kv.variable("secret/a/shared").await.is(404);

    change(&kv, "delete", &[2]).await;
    change(&kv, "destroy", &[1]).await;
    kv.variable("secret/a/shared?version=1").await.is(404);
    assert!(is_stored(&kv, "secret/a/shared", 1) && !is_stored(&kv, "secret/a/own", 1));
    kv.call("admin", "DELETE secret/metadata/a", "").await.is(204);
    assert!(!is_stored(&kv, "secret/a/shared", 1));
}

#[tokio::test]
async fn deleted_version_stays_unreadable_through_the_trash_and_without_the_annotation() {
    let kv = start().await;
    kv.put("a", json!({"k": {"canary": 1}})).await;
    change(&kv, "delete", &[1]).await;
    kv.conjur(&move_to_trash(&kv, "secret", "a/k").await, "").await.is(200);
    assert_eq!(revealing(&kv).await, [""; 0]);
    change(&kv, "undelete", &[1]).await;
    assert_eq!(kv.get("a").await, json!({"k": {"canary": 1}}));

    change(&kv, "delete", &[1]).await;
    let warnings = kv.load_warnings("PUT", super::fixture::POLICY).await;
    assert!(warnings.contains("kv/deletion"), "{warnings}");
    assert_eq!(revealing(&kv).await, [""; 0]);
    kv.refuses("admin", "PUT secret/undelete/a", r#"{"versions":[1]}"#, 405).await;
    kv.conjur(ROOT, ANNOTATIONS.replace("vault", "other")).await.is(422);
}

#[tokio::test]
async fn undo_does_not_return_a_value_that_was_withdrawn_while_it_was_in_the_trash() {
    let data = json!({"k": {"canary": 1}, "kept": "v"});
    for action in ["delete", "destroy"] {
        let kv = start().await;
        kv.put("a", data.clone()).await;
        let undo = move_to_trash(&kv, "secret", "a/k").await;
        change(&kv, action, &[1]).await;
        assert_eq!(values_in_trash(&kv), usize::from(action == "delete"));
        kv.conjur(&undo, "").await.is(200);
        assert_eq!(revealing(&kv).await, [""; 0]);
        assert_eq!(kv.get("a").await, json!({"kept": "v"}));
        assert_eq!(is_stored(&kv, "secret/a/k", 1), action == "delete");
        if action == "delete" {
            change(&kv, "undelete", &[1]).await;
            assert_eq!(kv.get("a?version=1").await, data);
        }
    }
}

#[tokio::test]
async fn request_for_versions_of_a_path_in_the_trash_does_not_report_success() {
    let kv = start().await;
    kv.put("a", json!({"k": "canary"})).await;
    move_to_trash(&kv, "secret", "a/k").await;
    for action in ["delete", "undelete", "destroy"] {
        kv.refuses("admin", &format!("PUT secret/{action}/a"), FIRST, 400).await;
    }
    kv.refuses("admin", "DELETE secret/data/a", "", 400).await;
    kv.call("admin", "DELETE secret/metadata/a", "").await.is(204);
    assert_eq!(values_in_trash(&kv), 0);
    change(&kv, "destroy", &[1]).await;
}

#[tokio::test]
async fn versions_reach_values_that_were_in_the_trash_before_the_upgrade() {
    for level in [feature_level::AUDIT_SEGMENTS, feature_level::FOLDERS] {
        for action in ["delete", "destroy"] {
            let kv = Kv::at_level(level).await;
            for (value, kept) in [("old", 1), ("canary", 1), ("canary", 2)] {
                kv.put("a", json!({"k": value, "kept": kept})).await;
                kv.clock.advance(Duration::from_secs(1));
            }
            let undo = move_to_trash(&kv, "secret", "a/k").await;
            kv.clock.advance(Duration::from_secs(1));
            kv.put("a", json!({"kept": 3})).await;
            kv.upgrade();
            kv.conjur(ROOT, ANNOTATIONS).await.is(201);
            assert_eq!(values_in_trash(&kv), 2);
            change(&kv, "destroy", &[1, 2]).await;
            assert_eq!(values_in_trash(&kv), 1);
            change(&kv, action, &[3]).await;
            assert_eq!(values_in_trash(&kv), usize::from(action == "delete"));

            kv.conjur(&undo, "").await.is(200);
            assert_eq!(revealing(&kv).await, [""; 0]);
            kv.variable("secret/a/k?version=2").await.is(404);
            assert_eq!(kv.get("a").await, json!({"kept": 3}));
            assert_eq!(is_stored(&kv, "secret/a/k", 2), action == "delete");
            if action == "delete" {
                change(&kv, "undelete", &[3]).await;
                assert_eq!(kv.get("a?version=3").await, json!({"k": "canary", "kept": 2}));
            }
        }
    }
}

/// Writes three versions of a key and deletes it at these seconds, and upgrades. Returns the request for the undo.
async fn trash_before_upgrade(seconds: [u64; 4]) -> (Kv, String) {
    let kv = Kv::at_level(feature_level::AUDIT_SEGMENTS).await;
    let [writes @ .., deletion] = seconds.map(Duration::from_secs);
    for (offset, number) in writes.into_iter().zip(1..) {
        kv.clock.advance(offset);
        kv.put("a", json!({"k": number, "kept": "v"})).await;
        kv.clock.set_back(offset);
    }
    kv.clock.advance(deletion);
    let undo = move_to_trash(&kv, "secret", "a/k").await;
    kv.upgrade();
    kv.conjur(ROOT, ANNOTATIONS).await.is(201);
    (kv, undo)
}

#[tokio::test]
async fn version_from_before_the_upgrade_destroys_only_its_own_value_despite_clock_skew() {
    for seconds in [[4, 3, 2, 1], [2, 3, 1, 4], [1, 4, 2, 3]] {
        for destroyed in 1..=3 {
            let (kv, undo) = trash_before_upgrade(seconds).await;
            change(&kv, "destroy", &[destroyed]).await;
            kv.conjur(&undo, "").await.is(200);
            assert!(!is_stored(&kv, "secret/a/k", destroyed), "{seconds:?}");
            for other in (1..=3).filter(|one| *one != destroyed) {
                assert_eq!(kv.get(&format!("a?version={other}")).await["k"], other, "{seconds:?}");
            }
        }
    }
}

#[tokio::test]
async fn upgrade_does_not_guess_between_versions_with_the_same_time() {
    for seconds in [[1, 1, 2, 3], [1, 2, 1, 3], [1, 1, 1, 1]] {
        let (kv, undo) = trash_before_upgrade(seconds).await;
        change(&kv, "destroy", &[1]).await;
        kv.conjur(&undo, "").await.is(200);
        assert!(is_stored(&kv, "secret/a/k", 2) && is_stored(&kv, "secret/a/k", 3), "{seconds:?}");
    }
}

#[tokio::test]
async fn value_in_the_trash_is_destroyed_with_the_last_version_that_contains_it() {
    let kv = start().await;
    for (value, kept) in [("old", 1), ("new", 1), ("new", 2)] {
        kv.put("a", json!({"k": value, "kept": kept})).await;
    }
    let undo = move_to_trash(&kv, "secret", "a/k").await;
    // The path finds its values even after it has been in the trash itself.
    let reply = kv.conjur(ROOT, "- !delete {record: !policy secret}").await;
    kv.conjur(&format!("POST /undo/demo/{}", reply.is(201).header("x-conclave-undo")), "")
        .await
        .is(200);
    assert_eq!(values_in_trash(&kv), 2);
    change(&kv, "destroy", &[1, 2]).await;
    assert_eq!(values_in_trash(&kv), 1);

    kv.call("admin", "PUT secret/metadata/a", r#"{"max_versions":2}"#).await.is(204);
    assert_eq!(values_in_trash(&kv), 1);
    kv.conjur("POST /secrets/demo/variable/secret/a/kept", "3").await.is(201);
    assert_eq!(values_in_trash(&kv), 0);
    kv.conjur(&undo, "").await.is(200);
    assert!(!is_stored(&kv, "secret/a/k", 1) && !is_stored(&kv, "secret/a/k", 2));
}

#[tokio::test]
async fn deleted_value_stays_unreadable_even_if_its_key_was_reused() {
    let kv = start().await;
    kv.put("a", json!({"k": {"canary": 1}, "kept": "v"})).await;
    let undo = move_to_trash(&kv, "secret", "a/k").await;
    kv.put("a", json!({"k": "other", "kept": "v"})).await;
    change(&kv, "delete", &[1]).await;
    move_to_trash(&kv, "secret", "a/k").await;
    // Declared again without a value, the variable can take the first one's values.
    kv.load_policy("demo", "- !variable {id: secret/a/k, owner: !policy secret}").await;
    kv.conjur(&undo, "").await.is(200);
    assert!(is_stored(&kv, "secret/a/k", 1));
    assert_eq!(revealing(&kv).await, [""; 0]);
}

#[tokio::test]
async fn versions_regain_the_values_of_whichever_variable_of_a_reused_name_is_restored() {
    for restores_first in [true, false] {
        let kv = start().await;
        let mut undos = Vec::new();
        for values in [["a1", "a2"], ["b1", "b2"]] {
            for value in values {
                kv.put("a", json!({"k": value, "kept": "v"})).await;
            }
            undos.push(move_to_trash(&kv, "secret", "a/k").await);
        }
        let (own, other, value) = if restores_first { (1, 4, "a1") } else { (4, 1, "b1") };
        if restores_first {
            kv.load_policy("demo", "- !variable {id: secret/a/k, owner: !policy secret}").await;
        }
        kv.conjur(&undos[usize::from(!restores_first)], "").await.is(200);
        assert_eq!(kv.get(&format!("a?version={own}")).await, json!({"k": value, "kept": "v"}));
        assert_eq!(kv.get("a?version=3").await, json!({"kept": "v"}));

        change(&kv, "destroy", &[other]).await;
        assert_eq!(values_in_trash(&kv), 1);
        kv.variable("secret/a/k?version=1").await.is(200);
        change(&kv, "destroy", &[own]).await;
        assert!(!is_stored(&kv, "secret/a/k", 1) && is_stored(&kv, "secret/a/k", 2));
    }
}

#[tokio::test]
async fn restored_value_whose_versions_were_dropped_is_not_taken_for_its_successor() {
    let kv = Kv::start().await;
    kv.put("a", json!({"k": "canary", "kept": 0})).await;
    let undo = move_to_trash(&kv, "secret", "a/k").await;
    for kept in 1..=20 {
        kv.put("a", json!({ "kept": kept })).await;
    }
    let successor = kv.put("a", json!({"k": "other", "kept": 0})).await;
    move_to_trash(&kv, "secret", "a/k").await;
    kv.load_policy("demo", "- !variable {id: secret/a/k, owner: !policy secret}").await;
    kv.conjur(&undo, "").await.is(200);
    assert_eq!(kv.get("a").await["k"], "canary");
    assert_eq!(kv.get(&format!("a?version={successor}")).await, json!({"kept": 0}));
}

#[tokio::test]
async fn upgrade_keeps_the_versions_of_a_key_that_was_removed_before_its_deletion() {
    let kv = Kv::at_level(feature_level::AUDIT_SEGMENTS).await;
    for data in [json!({"k": "canary", "kept": 1}), json!({"kept": 1})] {
        kv.put("a", data).await;
        kv.clock.advance(Duration::from_secs(1));
    }
    let undo = move_to_trash(&kv, "secret", "a/k").await;
    kv.upgrade();
    kv.conjur(ROOT, ANNOTATIONS).await.is(201);
    kv.conjur(&undo, "").await.is(200);
    assert_eq!(kv.get("a?version=1").await, json!({"k": "canary", "kept": 1}));
    assert_eq!(kv.get("a?version=2").await, json!({"kept": 1}));
    change(&kv, "destroy", &[1]).await;
    assert!(!is_stored(&kv, "secret/a/k", 1));
}

#[tokio::test]
async fn trashed_value_of_a_reused_key_needs_the_privilege_on_the_folder() {
    let kv = Kv::at_level(feature_level::AUDIT_SEGMENTS).await;
    kv.put("mixed", json!({"allowed": 1, "hidden": 1})).await;
    kv.clock.advance(Duration::from_secs(1));
    move_to_trash(&kv, "secret", "mixed/hidden").await;
    kv.clock.advance(Duration::from_secs(1));
    kv.put("mixed", json!({"allowed": 1, "hidden": 2})).await;
    kv.upgrade();
    kv.conjur(ROOT, ANNOTATIONS).await.is(201);
    kv.refuses("partial", "PUT secret/destroy/mixed", FIRST, 403).await;
    assert_eq!(values_in_trash(&kv), 1);
}

#[tokio::test]
async fn permanent_deletion_reaches_the_trash_but_not_that_of_another_mount_with_its_name() {
    let kv = start().await;
    let permits = permit("user stranger", "read, update", "secret")
        + &permit("user stranger", "delete", "team/kv");
    kv.load_policy("demo", &permits).await;
    kv.put("a", json!({"k": "v"})).await;
    kv.call("admin", "PUT team/kv/a", r#"{"k":"v"}"#).await.is(204);
    for (mount, request) in
        [("secret", "DELETE secret/metadata/a"), ("team%2Fkv", "DELETE team/kv/a")]
    {
        move_to_trash(&kv, mount, "a/k").await;
        assert_eq!(values_in_trash(&kv), 1);
        kv.call("stranger", request, "").await.is(204);
        assert_eq!(values_in_trash(&kv), 0);
    }

    kv.put("a", json!({"k": "v"})).await;
    let deletion = kv.conjur(ROOT, "- !delete {record: !policy secret}").await;
    let undo = format!("POST /undo/demo/{}", deletion.is(201).header("x-conclave-undo"));
    kv.clock.advance(Duration::from_secs(1));
    let mount = "- !policy {id: secret, annotations: {kv/version: '2', kv/deletion: vault}}\n";
    kv.load_policy("demo", &[mount, &permit("user stranger", "read, update", "secret")].concat())
        .await;
    let declared = kv.state.applied_index();
    let reply = kv.call("stranger", "DELETE secret/metadata/a", "").await;
    assert!(reply.is(200).json()["warnings"].to_string().contains("trash"));
    assert_eq!(values_in_trash(&kv), 1);

    // The first mount returns, and is older than the deletion from the second one.
    kv.put("b", json!({"k": "v"})).await;
    move_to_trash(&kv, "secret", "b/k").await;
    // A load into the root policy does not record the mount.
    kv.put("c", json!({"k": "v"})).await;
    move_to_trash(&kv, "root", "secret/c/k").await;
    kv.conjur(&format!("POST /undo/demo/{declared}"), "").await.is(200);
    kv.conjur(&undo, "").await.is(200);
    for path in ["b", "c"] {
        let reply = kv.call("stranger", &format!("DELETE secret/metadata/{path}"), "").await;
        assert!(reply.is(200).json()["warnings"].to_string().contains("trash"));
    }
    assert_eq!(values_in_trash(&kv), 2);
}

#[tokio::test]
async fn undo_returns_a_value_that_a_live_version_contains() {
    let kv = start().await;
    for kept in [1, 2] {
        kv.put("a", json!({"k": "v", "kept": kept})).await;
    }
    let undo = move_to_trash(&kv, "secret", "a/k").await;
    change(&kv, "destroy", &[1]).await;
    kv.conjur(&undo, "").await.is(200);
    assert_eq!(kv.get("a").await, json!({"k": "v", "kept": 2}));
}

#[tokio::test]
async fn version_changes_only_for_a_caller_who_may_update_all_of_its_keys() {
    let kv = start().await;
    kv.put("mixed", json!({"allowed": 1, "hidden": 1})).await;
    kv.refuses("partial", "DELETE secret/data/mixed", "", 403).await;
    for action in ["delete", "undelete", "destroy"] {
        let request = format!("PUT secret/{action}/mixed");
        kv.refuses("partial", &request, r#"{"versions":["1"]}"#, 403).await;
        kv.refuses("admin", &request, r#"{"versions":[]}"#, 400).await;
    }
    kv.refuses("writer", "PUT secret/metadata/mixed", r#"{"max_versions":1}"#, 403).await;
    move_to_trash(&kv, "secret", "mixed/hidden").await;
    kv.refuses("partial", "PUT secret/destroy/mixed", FIRST, 403).await;
    kv.call("partial", "DELETE secret/data/mixed", "").await.is(204);
}

#[tokio::test]
async fn write_and_delete_allow_only_their_own_requests_and_only_with_the_annotation() {
    const DATA: &str = r#"{"data":{"k":"2"}}"#;
    let kv = Kv::start().await;
    kv.put("a", json!({"k": "1", "old": "1"})).await;
    kv.put("empty", json!({})).await;
    kv.call("admin", "PUT team/kv/a", r#"{"k":"1"}"#).await.is(204);
    let permits = ["secret", "team/kv"].map(|mount| {
        permit("user stranger", "write, create", mount) + &permit("user viewer", "delete", mount)
    });
    kv.load_policy("demo", &permits.concat()).await;
    kv.refuses("stranger", "PUT secret/data/a", DATA, 403).await;
    kv.refuses("viewer", "DELETE secret/data/a", "", 403).await;

    kv.conjur(ROOT, ANNOTATIONS).await.is(201);
    let warnings =
        kv.load_warnings("POST", &permit("user partial", "write, delete", "secret/a")).await;
    assert!(!warnings.contains("unknown privilege"), "{warnings}");
    for user in ["stranger", "viewer"] {
        for path in ["a", "empty"] {
            for action in ["delete", "undelete", "destroy"] {
                kv.refuses(user, &format!("PUT secret/{action}/{path}"), FIRST, 403).await;
            }
            for body in [r#"{"cas_required":true}"#, r#"{"custom_metadata":{"a":"1"}}"#] {
                kv.refuses(user, &format!("PUT secret/metadata/{path}"), body, 403).await;
            }
            kv.refuses(user, &format!("DELETE secret/metadata/{path}"), "", 403).await;
        }
        kv.refuses(user, "PUT secret/config", r#"{"max_versions":1}"#, 403).await;
        kv.conjur_as(user, "POST /secrets/demo/variable/secret/a/k", "3").await.is(403);
    }
    for path in ["a", "empty"] {
        kv.refuses("stranger", &format!("DELETE secret/data/{path}"), "", 403).await;
        kv.refuses("viewer", &format!("PUT secret/data/{path}"), r#"{"data":{}}"#, 403).await;
    }
    for (user, expected) in
        [("stranger", json!(["create", "update"])), ("viewer", json!(["delete"]))]
    {
        let reply =
            kv.call(user, "POST sys/capabilities-self", r#"{"path":"secret/data/a"}"#).await;
        assert_eq!(reply.is(200).json()["data"]["capabilities"], expected);
    }
    kv.call("stranger", "PUT secret/data/a", DATA).await.is(200);
    kv.refuses("stranger", "PATCH secret/data/a", r#"{"data":{"new":"3"}}"#, 403).await;
    assert_eq!(kv.get("a").await, json!({"k": "2"}));
    kv.call("viewer", "DELETE secret/data/a", "").await.is(204);
    kv.call("admin", "GET secret/data/a", "").await.is(404);
    kv.refuses("stranger", "DELETE team/kv/a", "", 403).await;
    kv.call("viewer", "DELETE team/kv/a", "").await.is(204);
    assert!(!is_stored(&kv, "team/kv/a/k", 1));
}

#[tokio::test]
async fn declared_permit_on_a_key_outlives_the_deletion_of_its_path() {
    let kv = start().await;
    kv.put("a", json!({"k": "1"})).await;
    let statement =
        "- !permit {role: !user viewer, privilege: execute, resource: !variable secret/a/k}";
    kv.load_policy("demo", statement).await;
    kv.call("admin", "DELETE secret/metadata/a", "").await.is(204);
    assert!(!is_stored(&kv, "secret/a/k", 1));
    kv.load_policy("demo", &permit("user stranger", "write", "secret")).await;
    kv.refuses("stranger", "PUT secret/data/a", r#"{"data":{"k":"2"}}"#, 403).await;
    kv.put("a", json!({"k": "2"})).await;
    assert_eq!(kv.data("viewer", "GET secret/data/a").await["data"], json!({"k": "2"}));
}

#[tokio::test]
async fn deletion_in_a_version_1_mount_destroys_all_values() {
    let kv = start().await;
    for body in [r#"{"k":"1"}"#, r#"{"k":"2","trashed":"1"}"#] {
        kv.call("admin", "PUT team/kv/a", body).await.is(204);
    }
    let undo = move_to_trash(&kv, "team%2Fkv", "a/trashed").await;
    kv.call("admin", "DELETE team/kv/a", "").await.is(204);
    kv.conjur(&undo, "").await.is(200);
    assert!(!is_stored(&kv, "team/kv/a/trashed", 1));
    assert!(!is_stored(&kv, "team/kv/a/k", 1) && !is_stored(&kv, "team/kv/a/k", 2));
}

#[tokio::test]
async fn empty_secret_is_read_listed_and_patched_without_the_annotation() {
    let kv = Kv::start().await;
    kv.load_policy("demo", &permit("user viewer", "read, execute", "secret")).await;
    assert_eq!(kv.put("a", json!({})).await, 1);
    assert_eq!(kv.data("viewer", "GET secret/data/a").await["data"], json!({}));
    assert_eq!(kv.data("viewer", "LIST secret/metadata").await["keys"], json!(["a"]));
    kv.refuses("stranger", "GET secret/data/a", "", 403).await;
    kv.refuses("stranger", "LIST secret/metadata", "", 403).await;
    let patch = json!({"data": {"k": {"a": {"b": 1}, "c": {}}, "text": "{\"a\":1}"}});
    kv.call("admin", "PATCH secret/data/a", &patch.to_string()).await.is(200);
    for (query, inner) in [("", json!({"b": null})), ("?depth=2", Value::Null)] {
        let found = kv.data("viewer", &format!("GET secret/subkeys/a{query}")).await;
        assert_eq!(found["subkeys"], json!({"k": {"a": inner, "c": null}, "text": null}));
    }
    kv.call("admin", "DELETE secret/data/a", "").await.is(204);
    kv.refuses("viewer", "GET secret/data/a", "", 404).await;
    kv.refuses("viewer", "LIST secret/metadata", "", 404).await;
}

#[tokio::test]
async fn settings_limit_versions_and_require_check_and_set() {
    let kv = start().await;
    kv.refuses("writer", "PUT secret/config", r#"{"max_versions":2}"#, 403).await;
    kv.refuses("admin", "PUT secret/config", r#"{"max_versions":21}"#, 400).await;
    kv.call("admin", "PUT secret/config", r#"{"max_versions":"2"}"#).await.is(204);
    assert_eq!(kv.data("admin", "GET secret/config").await["max_versions"], 2);
    for (number, oldest) in [(1, 0), (2, 1), (3, 2)] {
        kv.put("a", json!({"fixed": "v", "number": number})).await;
        assert_eq!(metadata(&kv).await["oldest_version"], oldest);
    }
    assert!(is_stored(&kv, "secret/a/fixed", 1) && !is_stored(&kv, "secret/a/number", 1));

    kv.refuses("admin", "PATCH secret/metadata/b", "{}", 404).await;
    let custom = r#"{"custom_metadata":{"a":"1","b":"2"},"max_versions":3}"#;
    kv.call("admin", "PUT secret/metadata/a", custom).await.is(204);
    let patch = r#"{"custom_metadata":{"a":null},"cas_required":true}"#;
    kv.call("admin", "PATCH secret/metadata/a", patch).await.is(204);
    for method in ["PUT", "PATCH"] {
        kv.refuses("admin", &format!("{method} secret/data/a"), r#"{"data":{"k":{}}}"#, 400).await;
    }
    kv.call("admin", "PUT secret/data/a", r#"{"data":{},"options":{"cas":3}}"#).await.is(200);
    let found = metadata(&kv).await;
    assert_eq!(found["custom_metadata"], json!({"b": "2"}));
    assert_eq!(found["oldest_version"], 2);
}

#[tokio::test]
async fn deletions_and_settings_wait_for_the_feature_level() {
    let kv = Kv::at_level(feature_level::VAULT_MIGRATION - 1).await;
    kv.put("a", json!({"k": "v"})).await;
    kv.call("admin", "DELETE secret/data/a", "").await.is(204);
    kv.call("admin", "PUT secret/metadata/a", r#"{"max_versions":0}"#).await.is(204);
    kv.conjur(ROOT, ANNOTATIONS).await.is(201);
    kv.refuses("admin", "DELETE secret/data/a", "", 503).await;
    kv.refuses("admin", "PUT secret/metadata/a", r#"{"max_versions":2}"#, 503).await;
}
