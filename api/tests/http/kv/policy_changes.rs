//! Keys outlive the policies around them, or the load says that they do not.

use http::Method;
use serde_json::{Value, json};

use super::fixture::{GRANTS, Kv, POLICY, Status as _, permit};

const NESTED: &str = "
- !policy {id: teams, body: [!group shop]}
- !policy {id: secret/shop, owner: !group teams/shop}
";

async fn owner(kv: &Kv, variable: &str) -> Value {
    let request = format!("GET /resources/demo/variable/{variable}");
    kv.conjur(&request, "").await.is(200).json()["owner"].take()
}

/// What each reader of the mount gets.
async fn readings(kv: &Kv) -> Vec<Value> {
    let mut readings = Vec::new();
    for user in ["admin", "viewer", "reader"] {
        for path in ["data/shop/db", "data/shop/db?version=1", "data/shop/api", "metadata/shop/db"]
        {
            let reply = kv.call(user, &format!("GET secret/{path}"), "").await;
            readings.push(json!([reply.status.as_u16(), reply.json()["data"]]));
        }
    }
    readings.push(kv.data("admin", "GET secret/metadata/shop/draft").await);
    readings
}

#[tokio::test]
async fn adding_and_retiring_a_nested_policy_changes_no_value_version_or_reader() {
    let kv = Kv::start().await;
    let viewer = permit("user viewer", "read, execute", "secret");
    kv.load_policy("demo", &viewer).await;
    kv.put("shop/db", json!({"user": "u"})).await;
    kv.call("admin", "PUT secret/metadata/shop/draft", "").await.is(204);
    let mut before = readings(&kv).await;
    kv.load_policy("demo", NESTED).await;
    // The group `readers` gets no keys that are added to the nested policy, so it no longer covers a missing path there.
    assert_eq!(before[10][0].take(), 404);
    before[10][0] = json!(403);
    assert_eq!(readings(&kv).await, before);
    kv.put("shop/db", json!({"user": "u", "host": "h"})).await;
    kv.put("shop/api", json!({"token": "t"})).await;
    let before = readings(&kv).await;
    assert_eq!(before[4][1]["data"], json!({"user": "u", "host": "h"}));

    let token = kv.auth_header("demo/admin").await;
    let headers =
        [("authorization", token.as_str()), ("accept", "application/x.secretsmgr.v2beta+json")];
    let (root, without_nested) = ("/policies/demo/policy/root", [POLICY, GRANTS, &viewer].concat());
    for (method, uri, body) in [
        (Method::PUT, root, without_nested.as_str()),
        (Method::PATCH, root, "- !delete {record: !policy secret/shop}"),
        (Method::PATCH, root, "- !delete {record: !group teams/shop}"),
        (Method::DELETE, "/branches/demo/secret/shop", ""),
        (Method::DELETE, "/branches/demo/teams", ""),
    ] {
        let reply = kv.send(&method, uri, &headers, body.to_owned()).await;
        assert!(reply.status.is_success() && !reply.text().contains("deletes"), "{reply:?}");
        let undo = format!("POST /undo/demo/{}", kv.state.applied_index());
        assert_eq!(readings(&kv).await, before, "{method} {uri}");
        assert_eq!(owner(&kv, "secret/shop/api/token").await, "demo:policy:secret");
        kv.conjur(&undo, "").await.is(200);
        assert_eq!(owner(&kv, "secret/shop/api/token").await, "demo:policy:secret/shop");
    }
    assert_eq!(readings(&kv).await, before);
}

#[tokio::test]
async fn role_that_retired_a_nested_policy_can_undo_that() {
    let kv = Kv::start().await;
    let ops = "- !permit {role: !user stranger, privilege: update, resource: !policy secret}";
    kv.load_policy("demo", ops).await;
    let load = async |text: &'static str| {
        kv.conjur_as("stranger", "PATCH /policies/demo/policy/secret", text).await.is(201);
    };
    load("- !policy shop").await;
    kv.put("shop/db", json!({"k": "v"})).await;
    load("- !delete {record: !policy shop}").await;
    let undo = format!("POST /undo/demo/{}", kv.state.applied_index());
    kv.conjur_as("stranger", &undo, "").await.is(200);
    assert_eq!(owner(&kv, "secret/shop/db/k").await, "demo:policy:secret/shop");
}

#[tokio::test]
async fn load_that_deletes_values_or_turns_off_a_mount_warns() {
    let kv = Kv::start().await;
    kv.load_policy("demo", NESTED).await;
    kv.put("a", json!({"k": "v"})).await;
    kv.put("shop/db", json!({"k": "v"})).await;
    kv.write_folder("admin", "app", &[("db/user", Some("u")), ("ADDED", Some("v"))]);
    let root = [POLICY, GRANTS, NESTED].concat();
    assert_eq!(kv.load_warnings("PUT", &root).await, "");
    kv.variable("app/ADDED").await.is(200);

    let plain = root.replace(", annotations: {kv/version: '2'}", "");
    let warnings = kv.load_warnings("PUT", &plain).await;
    assert!(warnings.contains("mount 'secret'") && warnings.contains("2 secrets"), "{warnings}");
    kv.load_policy("demo", &root).await;

    for deleted in [&["app"][..], &["secret/shop", "secret"]] {
        let lines = deleted.iter().flat_map(|id| ["- !delete {record: !policy ", id, "}\n"]);
        let warnings = kv.load_warnings("PATCH", &lines.collect::<String>()).await;
        assert_eq!(warnings, "This load deletes 2 secrets with all stored values.");
    }
}

#[tokio::test]
async fn replace_that_also_turns_off_the_mount_keeps_the_keys_of_a_nested_policy() {
    let kv = Kv::start().await;
    kv.load_policy("demo", NESTED).await;
    kv.put("shop/db", json!({"k": "v"})).await;
    let plain = [POLICY, GRANTS].concat().replace(", annotations: {kv/version: '2'}", "");
    let warnings = kv.load_warnings("PUT", &plain).await;
    assert!(warnings.contains("turns off") && !warnings.contains("deletes"), "{warnings}");
    assert_eq!(owner(&kv, "secret/shop/db/k").await, "demo:policy:secret");
}

#[tokio::test]
async fn replace_cannot_permit_a_key_that_it_deletes_with_its_mount() {
    let kv = Kv::start().await;
    kv.load_policy("demo", "[!user gone, !policy app/kv/shop]").await;
    let mount = "- !policy {id: kv, owner: !user /gone, annotations: {kv/version: '2'}}";
    kv.conjur("POST /policies/demo/policy/app", mount).await.is(201);
    kv.write_folder("admin", "app/kv/shop", &[("KEY", Some("v"))]);
    let on_key =
        "- !permit {role: !user stranger, privilege: read, resource: !variable app/kv/shop/KEY}";
    kv.conjur("PUT /policies/demo/policy/root", [POLICY, GRANTS, on_key].concat()).await.is(422);
}

#[tokio::test]
async fn declaring_an_added_secret_annotates_it_but_never_deletes_it() {
    let kv = Kv::start().await;
    kv.write_folder("admin", "app", &[("KEY", Some("v"))]);
    let declared = |fields: &str| format!("{POLICY}{GRANTS}- !variable {{id: app/KEY, {fields}}}");
    let annotations = async || {
        let found = kv.conjur("GET /resources/demo/variable/app/KEY", "").await;
        found.is(200).json()["annotations"].as_array().unwrap().len()
    };
    assert_eq!(kv.load_warnings("PUT", &declared("annotations: {a: b}")).await, "");
    assert_eq!(annotations().await, 1);
    let warnings = kv.load_warnings("PUT", &declared("owner: !user stranger")).await;
    assert!(warnings.starts_with("The owner of demo:variable:app/KEY is ignored"), "{warnings}");
    kv.write_folder("admin", "later", &[("KEY", Some("v"))]);
    let warnings = kv.load_warnings("POST", "- !policy {id: later, body: [!variable KEY]}").await;
    assert!(warnings.starts_with("The owner of demo:variable:later/KEY is ignored"), "{warnings}");

    assert_eq!(kv.load_warnings("PUT", &[POLICY, GRANTS].concat()).await, "");
    assert_eq!(annotations().await, 0);
    assert_eq!(owner(&kv, "app/KEY").await, "demo:policy:app");
    assert_eq!(kv.variable("app/KEY").await.text(), "v");
}
