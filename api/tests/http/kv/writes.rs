//! Writes, patches and deletions, and the versions that they create.

use conclave_api_core::ports::Secret;
use conclave_api_core::request::secret_value::seal_value;
use conclave_domain::model::command::{Actor, Command};
use serde_json::json;

use super::fixture::{Kv, MOUNT, Status as _};

const PUT: &str = "PUT secret/data/a";
const PATCH: &str = "PATCH secret/data/a";

#[tokio::test]
async fn put_patch_delete_and_rollback_create_four_versions() {
    let kv = Kv::start().await;
    let first = json!({"x": "1", "y": "1", "z": "1"});
    kv.call("writer", "DELETE secret/data/a", "").await.is(204);
    assert_eq!(kv.put("a", first.clone()).await, 1);
    kv.call("writer", PATCH, r#"{"data":{"x":"2","y":null}}"#).await.is(200);
    assert_eq!(kv.get("a").await, json!({"x": "2", "z": "1"}));
    kv.call("writer", "DELETE secret/data/a", "").await.is(204);
    let time = "2023-11-14T22:13:20.000Z";
    let metadata = json!({
        "version": 3, "created_time": time, "deletion_time": time, "destroyed": false,
        "custom_metadata": null,
    });
    let deleted = kv.call("reader", "GET secret/data/a", "").await.is(404).json();
    assert_eq!(deleted["data"], json!({"data": null, "metadata": metadata}));
    kv.refuses("writer", PATCH, r#"{"data":{"x":"3"}}"#, 404).await;

    let rollback = json!({"data": kv.get("a?version=1").await, "options": {"cas": 3}});
    kv.call("writer", PUT, &rollback.to_string()).await.is(200);
    assert_eq!(kv.get("a").await, first);
    let metadata = kv.data("reader", "GET secret/metadata/a").await;
    assert_eq!(metadata["current_version"], 4);
    let deletions =
        ["1", "2", "3", "4"].map(|number| &metadata["versions"][number]["deletion_time"]);
    assert_eq!(deletions, ["", "", time, ""]);
}

#[tokio::test]
async fn both_apis_work_on_the_same_variables() {
    let kv = Kv::start().await;
    kv.put("a", json!({"x": "1", "y": "2"})).await;
    assert_eq!(kv.variable("secret/a/y").await.text(), "2");
    kv.set_variable("secret/a/x", "3").await;
    assert_eq!(kv.get("a?version=2").await, json!({"x": "3", "y": "2"}));
    assert_eq!(kv.put("a", json!({"x": "3"})).await, 3);
    kv.variable("secret/a/y").await.is(404);
    kv.conjur("GET /secrets?variable_ids=demo:variable:secret/a/y", "").await.is(404);
    assert_eq!(kv.variable("secret/a/y?version=1").await.text(), "2");
    assert_eq!(kv.put("a", json!({"x": "3"})).await, 4);
    kv.conjur("PATCH /policies/demo/policy/secret", "- !delete {record: !variable a/x}")
        .await
        .is(201);
    assert_eq!(kv.data("admin", "GET secret/metadata/a").await["current_version"], 5);
}

#[tokio::test]
async fn values_keep_their_types_in_both_versions() {
    let kv = Kv::start().await;
    let data = json!({
        "number": 1.5, "digits": "1.5", "object": {"a": [true, null]}, "null": null, "empty": "",
        "grüße": "日本\n\"<😀>\\", "ttl": "1h",
    });
    kv.put("a", data.clone()).await;
    assert_eq!(kv.get("a").await, data);
    assert_eq!(kv.variable("secret/a/object").await.text(), r#"{"a":[true,null]}"#);
    assert_eq!(kv.variable("secret/a/empty").await.is(200).text(), "");
    kv.put("a", json!({"number": "1.5", "digits": 1.5})).await;
    assert_eq!(kv.get("a").await, json!({"number": "1.5", "digits": 1.5}));

    kv.call("admin", "POST team/kv/a", &format!("\u{feff}{data}\r\n")).await.is(204);
    assert_eq!(kv.data("admin", "GET team/kv/a").await, data);
    assert_eq!(kv.data("admin", "LIST team/kv").await["keys"], json!(["a"]));
    kv.refuses("admin", "PUT team/kv/a", "", 400).await;
    kv.call("admin", "DELETE team/kv/a", "").await.is(204);
    kv.refuses("admin", "GET team/kv/a", "", 404).await;
}

#[tokio::test]
async fn added_keys_belong_to_the_nearest_policy_and_survive_its_replacement() {
    let kv = Kv::start().await;
    let body = r#"{"data":{"k":"v"}}"#;
    kv.call("writer", PUT, body).await.is(200);
    kv.conjur("PUT /policies/demo/policy/secret", MOUNT).await.is(201);
    assert_eq!(kv.data("reader", "GET secret/data/a").await["data"], json!({"k": "v"}));
    let index = kv.state.applied_index();
    for request in [
        PUT,
        PATCH,
        "PUT secret/data/b",
        "DELETE secret/data/a",
        "PUT secret/metadata/a",
        "DELETE secret/metadata/a",
    ] {
        kv.refuses("reader", request, body, 403).await;
    }
    assert_eq!(kv.state.applied_index(), index);

    let team = "- !policy secret/team\n- !permit {role: !user stranger, privilege: create, resource: !policy secret/team}";
    kv.load_policy("demo", team).await;
    kv.refuses("writer", "PUT secret/data/team/a", body, 403).await;
    kv.call("stranger", "PUT secret/data/team/a", body).await.is(200);
    kv.refuses("reader", "GET secret/data/team/a", "", 403).await;
    let variable = kv.conjur("GET /resources/demo/variable/secret/team/a/k", "").await;
    assert_eq!(variable.json()["owner"], "demo:policy:secret/team");
}

#[tokio::test]
async fn write_needs_update_on_every_key_it_names_or_removes() {
    let kv = Kv::start().await;
    kv.put("mixed", json!({"allowed": 1, "visible": 1, "hidden": 1})).await;
    kv.refuses("partial", "PUT secret/data/mixed", r#"{"data":{"allowed":2}}"#, 403).await;
    for other in ["visible", "hidden", "new"] {
        let body = json!({"data": {"allowed": 2, other: 1}}).to_string();
        kv.refuses("partial", "PATCH secret/data/mixed", &body, 403).await;
    }
    kv.put("mixed", json!({"allowed": 1, "hidden": 1})).await;
    kv.call("partial", "PUT secret/data/mixed", r#"{"data":{"allowed":2}}"#).await.is(200);
    assert_eq!(kv.get("mixed").await, json!({"allowed": 2, "hidden": 1}));
}

#[tokio::test]
async fn check_and_set_applies_only_in_the_options() {
    let kv = Kv::start().await;
    let with = |cas| json!({"data": {"k": {}}, "options": {"cas": cas}}).to_string();
    kv.call("writer", PUT, &with(0)).await.is(200);
    for (request, cas) in [(PUT, 0), (PUT, 2), (PATCH, 0), (PATCH, 2)] {
        let error = kv.refuses("writer", request, &with(cas), 400).await;
        assert_eq!(error, "check-and-set parameter did not match the current version");
    }
    kv.call("writer", PATCH, &with(1)).await.is(200);
    let terraform = kv.call("writer", PUT, r#"{"data":{"k":"v"},"options":{},"cas":0}"#).await;
    assert!(terraform.is(200).json()["warnings"].is_null());
    kv.refuses("writer", PUT, r#"{"data":{"k":"w"},"cas":1}"#, 400).await;
    kv.call("writer", "DELETE secret/data/a", "").await.is(204);
    kv.call("writer", PUT, &with(0)).await.is(200);
}

#[tokio::test]
async fn invalid_bodies_are_refused_without_quoting_values() {
    let kv = Kv::start().await;
    kv.put("a", json!({"k": "v"})).await;
    for body in ["", r#"{"k":"canary"}"#, r#"{"data":null}"#] {
        assert_eq!(kv.refuses("writer", PUT, body, 400).await, "no data provided");
    }
    for body in [
        "k=canary",
        r#"{"data":"canary"}"#,
        r#"{"data":{"k":"canary""#,
        r#"{"data":{"k":"canary\ud800"}}"#,
        r#"{"data":{"k":"canary","x/y":"1"}}"#,
        r#"{"data":{"":"canary"}}"#,
        r#"{"data":{"k":"canary"},"options":{"cas":-1}}"#,
    ] {
        assert!(!kv.refuses("writer", PUT, body, 400).await.contains("canary"));
    }
    kv.refuses("writer", PUT, &" ".repeat((1 << 20) + 1), 413).await;
    let deep = ["{\"data\":".repeat(10_000), "}".repeat(10_000)].join("1");
    kv.refuses("writer", PATCH, &deep, 400).await;
    kv.call_with(&[("x-vault-token", &kv.token("writer"))], PATCH, r#"{"data":{}}"#).await.is(415);
}

#[tokio::test]
async fn patch_merges_objects_and_loses_no_concurrent_write() {
    let kv = Kv::start().await;
    kv.put("a", json!({"k": {"old": 1}, "text": "{\"a\":1}"})).await;
    let resource = "demo:variable:secret/a/k".parse().unwrap();
    let other = Secret::new(br#"{"kept":null,"inner":{"a":1,"b":2}}"#.into());
    let (value, fingerprint) =
        seal_value(&kv.cipher.load_full().unwrap(), &resource, &other).unwrap();
    let write = Command::SetSecret { resource, value, fingerprint: fingerprint.for_json() };
    let admin = Actor::Role("demo:user:admin".parse().unwrap());
    kv.consensus.commit_first.lock().unwrap().push(kv.envelope(admin, write));

    let patch = json!({"data": {"k": {"inner": {"a": null, "c": [3]}}, "text": {"b": null}}});
    kv.call("writer", PATCH, &patch.to_string()).await.is(200);
    assert_eq!(
        kv.get("a").await,
        json!({"k": {"kept": null, "inner": {"b": 2, "c": [3]}}, "text": {}})
    );
}

#[tokio::test]
async fn no_key_is_added_or_removed_where_the_server_uses_the_path() {
    let kv = Kv::start().await;
    let policy = "
- !variable secret/db/url
- !variable {id: secret/db/password, annotations: {rotation/rotator: postgresql/password, rotation/ttl: P1D}}
- [!webservice conjur/pki/ca, !webservice conjur/pki/ca/web]
- !policy
  id: secret/tls
  annotations: {certificate/profile: pki/web, certificate/names: a.example}
  body: [!variable tls.crt, !variable tls.key, !variable ca.crt]
- !policy {id: data, annotations: {kv/version: '1'}}
";
    kv.load_policy("demo", policy).await;
    kv.put("db", json!({"url": "u", "password": "p"})).await;
    for request in [
        "PATCH secret/data/db",
        "DELETE secret/data/db",
        "DELETE secret/metadata/db",
        "PUT secret/data/tls",
        "PUT data/dynamic/db",
    ] {
        kv.refuses("admin", request, r#"{"data":{"new":"v"}}"#, 400).await;
    }
}
