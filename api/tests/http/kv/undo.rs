//! An undo restores the versions, metadata and settings of paths and mounts.

use std::time::Duration;

use conclave_domain::model::effect::Row;
use serde_json::{Value, json};

use super::fixture::{Kv, Status as _};

const ROOT: &str = "PATCH /policies/demo/policy/root";
const DELETION: &str = "- !delete {record: !policy secret}";
const MOUNT: &str = "- !policy {id: secret, annotations: {kv/version: '2', kv/deletion: vault}}";

/// The path `a` has a live, a deleted, a destroyed and another live version.
async fn start() -> Kv {
    let kv = Kv::start().await;
    kv.conjur(ROOT, MOUNT).await.is(201);
    for value in ["one", "two", "three", "four"] {
        kv.put("a", json!({"k": value})).await;
    }
    kv.call("admin", "PUT secret/delete/a", r#"{"versions":[2]}"#).await.is(204);
    kv.call("admin", "PUT secret/destroy/a", r#"{"versions":[3]}"#).await.is(204);
    kv
}

async fn add_metadata(kv: &Kv) {
    kv.put("empty", json!({})).await;
    let metadata = r#"{"custom_metadata":{"team":"shop"},"cas_required":true,"max_versions":7}"#;
    kv.call("admin", "PUT secret/metadata/a", metadata).await.is(204);
    kv.call("admin", "PUT secret/config", r#"{"max_versions":9}"#).await.is(204);
}

fn path_rows(kv: &Kv) -> Vec<Row> {
    let mut rows = kv.state.read(|view| view.state.rows());
    rows.retain(|row| matches!(row, Row::KvHistory(..) | Row::KvLifecycle(..) | Row::KvConfig(..)));
    rows
}

/// Loads a text into the root policy, and returns the request that undoes this.
async fn load(kv: &Kv, text: &'static str) -> String {
    let reply = kv.conjur(ROOT, text).await;
    kv.clock.advance(Duration::from_secs(1));
    format!("POST /undo/demo/{}", reply.is(201).header("x-conclave-undo"))
}

async fn assert_versions(kv: &Kv) {
    assert_eq!(kv.get("a?version=1").await, json!({"k": "one"}));
    assert_eq!(kv.get("a?version=4").await, json!({"k": "four"}));
    for number in [2, 3] {
        kv.call("admin", &format!("GET secret/data/a?version={number}"), "").await.is(404);
        kv.variable(&format!("secret/a/k?version={number}")).await.is(404);
    }
}

#[tokio::test]
async fn undo_restores_a_mount_exactly_even_if_it_was_declared_again() {
    let kv = start().await;
    add_metadata(&kv).await;
    let before = path_rows(&kv);
    for is_declared_again in [false, true] {
        let undo = load(&kv, DELETION).await;
        assert!(path_rows(&kv).is_empty());
        if is_declared_again {
            load(&kv, MOUNT).await;
        }
        kv.conjur(&undo, "").await.is(200);
        assert_eq!(path_rows(&kv), before);
        assert_versions(&kv).await;
        assert_eq!(kv.get("empty").await, json!({}));
    }
}

#[tokio::test]
async fn undo_restores_the_history_with_the_last_variable_but_no_destroyed_value() {
    let kv = start().await;
    let before = path_rows(&kv);
    let deletion = kv.write_folder("admin", "secret/a", &[("k", None)]);
    assert!(path_rows(&kv).is_empty());
    kv.conjur(&format!("POST /undo/demo/{deletion}"), "").await.is(200);
    assert_eq!(path_rows(&kv), before);
    assert_versions(&kv).await;

    let deletion = kv.write_folder("admin", "secret/a", &[("k", None)]);
    kv.conjur("DELETE /secrets/demo/variable/secret/a/k?deleted=true", "").await.is(200);
    kv.conjur(&format!("POST /undo/demo/{deletion}"), "").await.is(200);
    kv.call("admin", "PUT secret/undelete/a", r#"{"versions":[2]}"#).await.is(204);
    for number in 1..=4 {
        kv.call("admin", &format!("GET secret/data/a?version={number}"), "").await.is(404);
        kv.variable(&format!("secret/a/k?version={number}")).await.is(404);
    }
}

#[tokio::test]
async fn path_that_was_written_since_keeps_its_new_history() {
    let kv = start().await;
    let deletion = kv.write_folder("admin", "secret/a", &[("k", None)]);
    assert_eq!(kv.put("a", json!({"other": "new"})).await, 1);
    kv.conjur(&format!("POST /undo/demo/{deletion}"), "").await.is(200);
    assert_eq!(kv.get("a?version=1").await, json!({"other": "new"}));
    assert_eq!(kv.get("a?version=2").await, json!({"other": "new", "k": "four"}));
}

#[tokio::test]
async fn undo_into_a_new_path_restores_or_reports_all_that_the_old_one_had() {
    const OWN: &str = r#"{"custom_metadata":{"team":"new"}}"#;
    let kinds = |result: &Value, list: &str| -> Value {
        let items = result[list].as_array().unwrap().iter();
        let of_path = items.filter(|item| item["id"] == "demo:folder:secret/a");
        of_path.map(|item| item["kind"].clone()).collect()
    };
    let all = json!(["kv-versions", "kv-metadata", "kv-settings"]);
    for (key, has_metadata, restored, superseded, metadata) in [
        (
            "other",
            false,
            json!(["kv-metadata"]),
            json!(["kv-versions", "kv-settings"]),
            json!("shop"),
        ),
        ("other", true, json!([]), all.clone(), json!("new")),
        ("k", false, json!([]), all.clone(), Value::Null),
    ] {
        let kv = start().await;
        add_metadata(&kv).await;
        let undo = load(&kv, DELETION).await;
        load(&kv, MOUNT).await;
        kv.put("a", json!({key: "new"})).await;
        if has_metadata {
            kv.call("admin", "PUT secret/metadata/a", OWN).await.is(204);
        }
        for request in [format!("{undo}?dryRun=true"), undo] {
            let result = kv.conjur(&request, "").await.is(200).json();
            assert_eq!(kinds(&result, "restored"), restored, "{result}");
            assert_eq!(kinds(&result, "superseded"), superseded, "{result}");
        }
        let path = kv.data("admin", "GET secret/metadata/a").await;
        assert_eq!(path["custom_metadata"]["team"], metadata);
        assert_eq!(path["max_versions"], 0);
        assert_eq!(kv.get("a").await[key], "new");
    }
}

#[tokio::test]
async fn next_owner_of_a_mount_does_not_get_its_metadata() {
    let kv = start().await;
    add_metadata(&kv).await;
    let undo = load(&kv, DELETION).await;
    load(&kv, "- !policy {id: secret, owner: !user stranger, annotations: {kv/version: '2'}}")
        .await;
    kv.conjur_as("stranger", &undo, "").await.is(403);
    kv.conjur(&undo, "").await.is(409);
    assert!(path_rows(&kv).is_empty());
}

#[tokio::test]
async fn refused_undo_of_a_folder_permit_names_the_policy_that_was_declared_again() {
    const PERMIT: &str =
        "- !permit {role: !user stranger, privilege: read, resource: !folder secret/a}";
    const DENIAL: &str =
        "- !deny {role: !user stranger, privilege: read, resource: !folder secret/a}";
    let kv = start().await;
    load(&kv, PERMIT).await;
    let undo = load(&kv, DENIAL).await;
    load(&kv, DELETION).await;
    load(&kv, MOUNT).await;
    let conflict = kv.conjur(&undo, "").await.is(409).json()["conflicts"][0].take();
    assert_eq!(conflict["reason"], "changed");
    assert!(conflict["message"].as_str().unwrap().contains("demo:policy:secret"), "{conflict}");
}
