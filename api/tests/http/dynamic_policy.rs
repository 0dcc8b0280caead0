//! Who may declare and change dynamic variables, issuers and KV mounts, on every route that sets annotations.

use conclave_api_core::request::route_info::V2_MEDIA_TYPE;
use conclave_api_core::settings::Settings;
use http::Method;
use serde_json::{Value, json};

use crate::harness::{Reply, TestServer};

const ADMIN: &str = "demo/admin";
/// Owns the branch of dynamic variables, but may not use the issuer `shop`.
const EVE: &str = "demo/eve";
const BRANCH: &str = "data/dynamic";
const READER: &str = "dynamic/issuer: shop, dynamic/role: ro";

fn issuer(name: &str) -> String {
    format!(
        "- !policy {{id: conjur/issuers/{name}, annotations: {{issuer/type: mysql, issuer/roles: ro rw}}}}\n"
    )
}

fn variable(id: &str, annotations: &str) -> String {
    format!("- !variable {{id: {id}, annotations: {{{annotations}}}}}\n")
}

async fn start() -> TestServer {
    let server = TestServer::with_outbound_calls(|_| ());
    let roles = "- !user eve\n- !policy {id: data/dynamic, owner: !user eve}\n";
    server.load_policy("demo", &(issuer("shop") + roles)).await;
    server
}

fn set_enabled(server: &TestServer, dynamic_secrets_enabled: bool) {
    let request_time_max = std::time::Duration::from_mins(1);
    server
        .app
        .change_settings(Settings {
            dynamic_secrets_enabled,
            request_time_max,
            ..Settings::default()
        })
        .unwrap();
}

async fn load(server: &TestServer, who: &str, method: Method, policy: &str, text: &str) -> Reply {
    server.send_as(who, &method, &format!("/policies/demo/policy/{policy}"), text.to_owned()).await
}

/// Returns the path that undoes the change.
async fn update(server: &TestServer, who: &str, policy: &str, text: &str) -> String {
    let reply = load(server, who, Method::PATCH, policy, text).await;
    assert_eq!(reply.status, 201, "{}", reply.text());
    format!("/undo/demo/{}", reply.header("x-conclave-index"))
}

async fn annotate(server: &TestServer, branch: &str, annotations: Value) -> Reply {
    let token = server.auth_header(ADMIN).await;
    let headers = [
        ("authorization", &*token),
        ("accept", V2_MEDIA_TYPE),
        ("content-type", "application/json"),
    ];
    let body = json!({"annotations": annotations}).to_string();
    server.send(&Method::PATCH, &format!("/branches/demo/{branch}"), &headers, body).await
}

#[track_caller]
fn assert_refused(reply: &Reply, reason: &str) {
    assert!(
        reply.status == 422 && reply.text().contains(reason),
        "{reason}: {} {}",
        reply.status,
        reply.text()
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_annotations_fail_the_load_with_their_line() {
    let server = start().await;
    let leased = |more| variable("data/dynamic/x", &format!("dynamic/issuer: shop, {more}"));
    for (text, reason) in [
        (leased("dynamic/ttl: 60"), "'dynamic/role' is missing"),
        (leased("dynamic/role: root"), "'dynamic/role' is 'root'"),
        (leased("dynamic/role: ro, dynamic/ttl: 4"), "'dynamic/ttl' is '4'"),
        (leased("dynamic/role: ro, dynamic/sql: x"), "'dynamic/sql' is not supported"),
        (issuer("new").replace("mysql", "oracle"), "'issuer/type' is 'oracle'"),
        ("- !policy {id: secret, annotations: {kv/version: 3}}".into(), "'kv/version' is '3'"),
        ("- !policy {id: sys/kv, annotations: {kv/version: 2}}".into(), "'sys' is reserved"),
    ] {
        let reply =
            load(&server, ADMIN, Method::POST, "root", &format!("- !group g\n{text}")).await;
        assert_refused(&reply, reason);
        assert_eq!(reply.json()["error"]["innererror"]["line"], 2, "{}", reply.text());
    }
    assert_refused(
        &annotate(&server, BRANCH, json!({"kv/version": "3"})).await,
        "'kv/version' is '3'",
    );

    // An update is checked together with the annotations that it leaves in place.
    update(&server, ADMIN, "root", &leased("dynamic/role: ro, dynamic/max-ttl: 60")).await;
    update(&server, ADMIN, "root", &leased("dynamic/ttl: 60")).await;
    let reply = load(&server, ADMIN, Method::PATCH, "root", &leased("dynamic/ttl: 61")).await;
    assert_refused(&reply, "'dynamic/max-ttl' is '60'");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changing_a_dynamic_variable_needs_use_even_while_the_feature_is_disabled() {
    let server = start().await;
    update(&server, ADMIN, BRANCH, &variable("x", "dynamic/issuer: shop, dynamic/role: rw")).await;
    let undo = update(&server, ADMIN, BRANCH, &variable("x", READER)).await;
    for is_enabled in [true, false] {
        set_enabled(&server, is_enabled);
        for (method, text) in [
            (Method::POST, variable("new", READER)),
            (Method::POST, variable("x", "dynamic/ttl: 86400")),
            (Method::PATCH, variable("x", "dynamic/role: rw")),
            (Method::PATCH, variable("x", "dynamic/issuer: other")),
            (Method::PATCH, "- !variable {id: x, owner: !user /eve}".into()),
            (Method::PUT, "- !variable x".into()),
        ] {
            assert_refused(&load(&server, EVE, method, BRANCH, &text).await, "ssuer");
        }
        assert_refused(&server.send_as(EVE, &Method::POST, &undo, "").await, "'use' privilege");
    }
    assert_eq!(server.send_as(ADMIN, &Method::POST, &undo, "").await.status, 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_issuer_does_not_adopt_variables_that_named_it_earlier() {
    const REASON: &str = "variables refer to an issuer of that name";
    let server = start().await;
    let undo =
        update(&server, ADMIN, "root", "- !delete {record: !policy conjur/issuers/shop}").await;
    set_enabled(&server, false);
    update(&server, EVE, BRANCH, &variable("early", READER)).await;
    set_enabled(&server, true);
    assert_refused(&server.send_as(ADMIN, &Method::POST, &undo, "").await, REASON);
    assert_refused(&load(&server, ADMIN, Method::POST, "root", &issuer("shop")).await, REASON);
    update(&server, ADMIN, "root", "- !policy conjur/issuers/shop").await;
    let annotations = json!({"issuer/type": "mysql", "issuer/roles": "ro"});
    assert_refused(&annotate(&server, "conjur/issuers/shop", annotations).await, REASON);

    let undo = update(&server, EVE, BRANCH, "- !delete {record: !variable early}").await;
    update(&server, ADMIN, "root", &issuer("shop")).await;
    assert_refused(&server.send_as(EVE, &Method::POST, &undo, "").await, "Issuer 'shop' not found");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn issuer_can_be_declared_and_restored_together_with_its_variables() {
    let server = start().await;
    let text = issuer("new") + &variable("data/dynamic/x", "dynamic/issuer: new, dynamic/role: ro");
    update(&server, ADMIN, "root", &text).await;
    let deletions = "- !delete {record: !policy conjur/issuers/new}\n- !delete {record: !variable data/dynamic/x}";
    let undo = update(&server, ADMIN, "root", deletions).await;
    assert_eq!(server.send_as(ADMIN, &Method::POST, &undo, "").await.status, 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn static_variables_keep_their_values_and_policy_when_the_feature_is_enabled() {
    let server = start().await;
    let ids = ["data/dynamic/plain", "data/dynamic/annotated", "elsewhere"];
    let annotated = |id| variable(id, "dynamic/issuer: absent, dynamic/ttl: never");
    let text =
        [issuer("shop"), variable(ids[0], ""), annotated(ids[1]), annotated(ids[2])].concat();
    set_enabled(&server, false);
    update(&server, ADMIN, "root", &text).await;
    server.set_variable(ids[1], "old").await;
    set_enabled(&server, true);
    for method in [Method::POST, Method::PATCH, Method::PUT] {
        assert_eq!(load(&server, ADMIN, method, "root", &text).await.status, 201);
    }
    for id in ids {
        server.set_variable(id, "new").await;
        let uri = format!("/secrets?variable_ids=demo:variable:{id}");
        let values = server.send_as(ADMIN, &Method::GET, &uri, "").await.json();
        assert_eq!(values, json!({format!("demo:variable:{id}"): "new"}));
    }
    let reply = load(&server, ADMIN, Method::PATCH, "root", &variable(ids[0], READER)).await;
    assert_refused(&reply, "has a stored value");
}
