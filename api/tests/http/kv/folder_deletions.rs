//! Who can bring back a secret that a write to its folder has deleted.

use std::time::Duration;

use serde_json::{Value, json};

use super::fixture::{Kv, Status as _, permit};
use crate::harness::Reply;

const WRITE: &str = "read, execute, update, create";

async fn undo(kv: &Kv, user: &str, entry: u64) -> Reply {
    kv.conjur_as(user, &format!("POST /undo/demo/{entry}"), "").await
}

/// The deletions that a user can undo, which must also be those that deleted the secrets in its trash.
async fn deletions(kv: &Kv, user: &str) -> Vec<u64> {
    let indexes = async |request: &str, list: &str| -> Vec<u64> {
        let page = kv.conjur_as(user, request, "").await.is(200).json();
        let index = |item: &Value| item["index"].as_u64().unwrap();
        let items = page[list].as_array().unwrap().iter();
        items.filter(|item| item["removed"] != 0).map(index).collect()
    };
    let entries = indexes("GET /undo/demo", "entries").await;
    assert_eq!(indexes("GET /trash/demo", "secrets").await, entries);
    entries
}

#[tokio::test]
async fn only_those_who_could_delete_a_secret_then_and_now_can_undo_that() {
    let kv = Kv::start().await;
    let [first, second, later] =
        ["user stranger", "user partial", "user viewer"].map(|role| permit(role, WRITE, "app/dev"));
    kv.load_policy("demo", &[first, second.clone()].concat()).await;
    kv.write_folder("stranger", "app/dev", &[("KEY", Some("1"))]);
    kv.write_folder("stranger", "app/dev", &[("KEY", Some("2"))]);
    let newest = kv.conjur("GET /undo/demo?limit=1", "").await.json();
    assert_eq!(newest["entries"][0]["summary"], "Changed secret app/dev/KEY");
    let direct =
        "- !permit {role: !user reader, privilege: update, resource: !variable app/dev/KEY}";
    kv.load_policy("demo", direct).await;

    let deletion = kv.write_folder("stranger", "app/dev", &[("KEY", None)]);
    assert_eq!(deletions(&kv, "partial").await, [deletion]);
    kv.load_warnings("PATCH", &[later, second.replace("!permit", "!deny")].concat()).await;
    for user in ["partial", "viewer", "reader"] {
        assert!(deletions(&kv, user).await.is_empty(), "{user}");
        let changes = kv.conjur_as(user, "GET /undo/demo", "").await.json();
        assert_eq!(changes["entries"], Value::Array(Vec::new()), "{user}");
        let refusal = undo(&kv, user, deletion).await.is(403).text();
        assert_eq!(refusal.contains("app/dev/"), user == "viewer", "{refusal}");
    }

    assert_eq!(deletions(&kv, "stranger").await, [deletion]);
    let result = undo(&kv, "stranger", deletion).await.is(200).json();
    assert_eq!(result["skipped"][0]["reason"], "forbidden", "{result}");
    assert_eq!(kv.variable("app/dev/KEY?version=1").await.text(), "1");
    assert_eq!(kv.variable("app/dev/KEY").await.text(), "2");
    kv.conjur_as("reader", "GET /resources/demo/variable/app/dev/KEY", "").await.is(404);

    undo(&kv, "stranger", result["index"].as_u64().unwrap()).await.is(200);
    kv.variable("app/dev/KEY").await.is(404);
    let destroy = "DELETE /secrets/demo/variable/app/dev/KEY?deleted=true";
    kv.conjur_as("stranger", destroy, "").await.is(200);
}

#[tokio::test]
async fn writers_of_a_mount_undo_their_deletion_with_its_permits() {
    let kv = Kv::start().await;
    kv.put("a", json!({"kept": "1", "k": "v"})).await;
    let deletion = kv.write_folder("writer", "secret/a", &[("k", None)]);
    assert_eq!(kv.get("a?version=2").await, json!({"kept": "1"}));
    undo(&kv, "reader", deletion).await.is(403);
    assert_eq!(deletions(&kv, "writer").await, [deletion]);
    undo(&kv, "writer", deletion).await.is(200);
    let restored = kv.data("reader", "GET secret/data/a?version=3").await;
    assert_eq!(restored["data"], json!({"kept": "1", "k": "v"}));
}

#[tokio::test]
async fn earlier_version_reports_a_deleted_key_and_is_whole_after_an_undo() {
    let kv = Kv::start().await;
    kv.put("a", json!({"kept": "1", "k": "first"})).await;
    kv.put("a", json!({"kept": "1", "k": "second"})).await;
    let first_version = async || {
        let reply = kv.call("writer", "GET secret/data/a?version=1", "").await.is(200).json();
        (reply["data"]["data"].clone(), reply["warnings"].as_array().map_or(0, Vec::len))
    };
    let deletion = kv.write_folder("writer", "secret/a", &[("k", None)]);
    assert_eq!(first_version().await, (json!({"kept": "1"}), 1));
    undo(&kv, "writer", deletion).await.is(200);
    assert_eq!(first_version().await, (json!({"kept": "1", "k": "first"}), 0));
    assert_eq!(kv.get("a?version=2").await, json!({"kept": "1", "k": "second"}));
    assert_eq!(kv.get("a?version=3").await, json!({"kept": "1"}));

    kv.write_folder("writer", "secret/a", &[("k", None)]);
    kv.put("a", json!({"kept": "1", "k": "of another variable"})).await;
    assert_eq!(first_version().await, (json!({"kept": "1"}), 1));
}

#[tokio::test]
async fn undo_restores_the_last_key_with_the_metadata_despite_a_later_folder_permit() {
    let kv = Kv::start().await;
    kv.put("a", json!({"k": "v"})).await;
    kv.call("writer", "POST secret/metadata/a", r#"{"custom_metadata": {"team": "x"}}"#)
        .await
        .is(204);
    let deletion = kv.write_folder("writer", "secret/a", &[("k", None)]);
    kv.load_policy("demo", &permit("user stranger", WRITE, "secret")).await;
    undo(&kv, "admin", deletion).await.is(200);
    let restored = kv.data("reader", "GET secret/data/a").await;
    assert_eq!(restored["data"], json!({"k": "v"}));
    assert_eq!(restored["metadata"]["custom_metadata"], json!({"team": "x"}));
}

#[tokio::test]
async fn undo_reaches_neither_a_managed_path_nor_the_next_owner_of_a_branch() {
    let kv = Kv::start().await;
    let branch = |user: &str| format!("- !policy {{id: teams/shop, owner: !user {user}}}\n");
    let permits = [permit("user stranger", WRITE, "teams"), permit("user partial", WRITE, "app")];
    kv.load_policy("demo", &[branch("stranger"), permits.concat()].concat()).await;
    kv.write_folder("partial", "app/cache", &[("ca-cert", Some("mine"))]);
    let planted = kv.write_folder("partial", "app/cache", &[("ca-cert", None)]);
    let rotated = "- !variable {id: app/cache/password, \
                   annotations: {rotation/rotator: postgresql/password, rotation/ttl: P1D}}";
    kv.load_policy("demo", rotated).await;
    undo(&kv, "partial", planted).await.is(403);

    kv.write_folder("stranger", "teams/shop", &[("KEY", Some("v"))]);
    let deletion = kv.write_folder("stranger", "teams/shop", &[("KEY", None)]);
    kv.load_warnings("PATCH", "- !delete {record: !policy teams/shop}").await;
    kv.clock.advance(Duration::from_secs(1));
    kv.load_policy(
        "demo",
        &[branch("viewer"), permit("user viewer", WRITE, "teams/shop")].concat(),
    )
    .await;
    undo(&kv, "viewer", deletion).await.is(403);
    undo(&kv, "stranger", deletion).await.is(409);
}
