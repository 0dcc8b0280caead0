//! The metadata of a path, and its permanent deletion.

use serde_json::json;

use super::fixture::{Kv, Status as _};

#[tokio::test]
async fn custom_metadata_is_kept_before_there_is_data_and_invalid_settings_are_refused() {
    let kv = Kv::start().await;
    let (put, custom) = ("PUT secret/metadata/a", json!({"managed-by": "external-secrets"}));
    kv.refuses("writer", "GET secret/metadata/a", "", 404).await;
    kv.call("writer", put, &json!({ "custom_metadata": custom }).to_string()).await.is(204);
    let time = "2023-11-14T22:13:20.000Z";
    let expected = json!({
        "current_version": 0, "oldest_version": 0, "versions": {}, "created_time": time,
        "updated_time": time, "custom_metadata": custom, "max_versions": 0, "cas_required": false,
        "delete_version_after": "0s",
    });
    assert_eq!(kv.data("writer", "GET secret/metadata/a").await, expected);
    kv.refuses("reader", "GET secret/metadata/a", "", 404).await;
    kv.refuses("writer", "GET secret/data/a", "", 404).await;

    let defaults = r#"{"max_versions":0,"cas_required":false,"delete_version_after":"0"}"#;
    kv.call("writer", put, defaults).await.is(204);
    for body in [
        json!({"max_versions": 21}),
        json!({"cas_required": "maybe"}),
        json!({"delete_version_after": "1h"}),
        json!({"custom_metadata": {"a": []}}),
        json!({"custom_metadata": {"a": "x".repeat(50_000)}}),
    ] {
        kv.refuses("writer", put, &body.to_string(), 400).await;
    }
    assert_eq!(kv.put("a", json!({"k": "v"})).await, 1);
    assert_eq!(kv.data("reader", "GET secret/data/a").await["metadata"]["custom_metadata"], custom);
}

#[tokio::test]
async fn annotations_of_visible_keys_are_the_metadata_until_it_is_written() {
    let kv = Kv::start().await;
    let policy = "
- !variable {id: mixed/allowed, annotations: {vault/team: shop, other: x}}
- !variable {id: mixed/hidden, annotations: {vault/hidden: x}}
";
    kv.conjur("PATCH /policies/demo/policy/secret", policy).await.is(201);
    kv.put("mixed", json!({"allowed": "v", "hidden": "v"})).await;
    let custom =
        async || kv.data("partial", "GET secret/metadata/mixed").await["custom_metadata"].take();
    assert_eq!(custom().await, json!({"team": "shop"}));
    kv.refuses("partial", "PUT secret/metadata/mixed", r#"{"custom_metadata":{}}"#, 403).await;
    kv.call("writer", "PUT secret/metadata/mixed", r#"{"custom_metadata":{}}"#).await.is(204);
    assert!(custom().await.is_null());
}

#[tokio::test]
async fn last_twenty_versions_are_kept() {
    let kv = Kv::start().await;
    for number in 1..=22 {
        kv.put("a", json!({"fixed": "v", "number": number})).await;
    }
    assert_eq!(kv.data("reader", "GET secret/metadata/a").await["oldest_version"], 3);
    assert_eq!(kv.get("a?version=3").await, json!({"fixed": "v", "number": 3}));
    kv.refuses("reader", "GET secret/data/a?version=2", "", 404).await;
}

#[tokio::test]
async fn deleting_metadata_destroys_values_and_keeps_only_declared_variables() {
    let kv = Kv::start().await;
    for value in ["1", "2"] {
        kv.put("mixed", json!({"allowed": value, "visible": value, "added": value})).await;
    }
    kv.refuses("partial", "DELETE secret/metadata/mixed", "", 403).await;
    kv.call("writer", "DELETE secret/metadata/mixed", "").await.is(204);
    kv.conjur("GET /resources/demo/variable/secret/mixed/added", "").await.is(404);
    assert_eq!(kv.get("mixed?version=1").await, json!({"allowed": "1", "visible": "1"}));
    // The trash has no copy.
    kv.conjur("DELETE /secrets/demo/variable/secret/mixed/added?deleted=true", "").await.is(404);

    kv.call("admin", "DELETE secret/metadata/mixed", "").await.is(204);
    kv.conjur("GET /resources/demo/variable/secret/mixed/allowed", "").await.is(200);
    for query in ["", "?version=1", "?version=2"] {
        kv.variable(&format!("secret/mixed/allowed{query}")).await.is(404);
    }
    kv.refuses("admin", "GET secret/metadata/mixed", "", 404).await;
    assert_eq!(kv.put("mixed", json!({"allowed": "2"})).await, 1);
    assert_eq!(kv.get("mixed").await, json!({"allowed": "2"}));
}

#[tokio::test]
async fn deleting_metadata_destroys_the_keys_in_the_trash_or_warns() {
    let kv = Kv::start().await;
    for path in ["a", "a/below"] {
        kv.put(path, json!({"kept": "v", "deleted": "v"})).await;
    }
    let policy =
        "- !delete {record: !variable a/deleted}\n- !delete {record: !variable a/below/deleted}";
    let deletion = kv.conjur("PATCH /policies/demo/policy/secret", policy).await;
    let reply = kv.call("writer", "DELETE secret/metadata/a", "").await;
    assert!(reply.is(200).json()["warnings"].to_string().contains("trash"));
    kv.call("admin", "DELETE secret/metadata/a", "").await.is(204);
    kv.conjur(&format!("POST /undo/demo/{}", deletion.header("x-conclave-undo")), "").await.is(200);
    kv.variable("secret/a/deleted").await.is(404);
    kv.variable("secret/a/below/deleted").await.is(200);
}
