//! Which mount a path belongs to, and which nodes serve it.

use std::time::Duration;

use conclave_domain::model::feature_level;
use serde_json::json;

use super::fixture::{Kv, Status as _};

#[tokio::test]
async fn conjur_mount_serves_ordinary_variables_read_only() {
    let kv = Kv::start().await;
    for (id, value) in [("user", "u"), ("password", "p"), ("tls/key", "k")] {
        kv.set_variable(&format!("app/db/{id}"), value).await;
    }
    let read = kv.call("admin", "GET conjur/app/db/", "").await.is(200).json();
    assert_eq!(read["data"], json!({"user": "u", "password": "p"}));
    assert_eq!(read["lease_duration"], 0);
    assert_eq!(kv.data("admin", "LIST conjur").await["keys"], json!(["app/"]));
    assert_eq!(kv.data("admin", "GET conjur/app?list=true").await["keys"], json!(["db", "db/"]));
    for method in ["PUT", "POST", "PATCH", "DELETE"] {
        kv.refuses("admin", &format!("{method} conjur/secret/x"), r#"{"a":"1"}"#, 405).await;
    }
}

#[tokio::test]
async fn any_token_learns_the_shortest_mount() {
    let kv = Kv::start().await;
    let policy = "
- !policy {id: secret/inner, annotations: {kv/version: '1'}}
- !webservice conjur/pki/ca
- !policy {id: conjur/issuers/shop, annotations: {issuer/type: postgresql, issuer/roles: rw}}
- !variable {id: static/app/password, annotations: {rotation/rotator: postgresql/password, rotation/ttl: P1D}}
";
    kv.load_policy("demo", policy).await;
    let dynamic = "- !variable {id: data/dynamic/db/rw, annotations: {dynamic/issuer: shop, dynamic/role: rw}}";
    kv.load_policy("demo", dynamic).await;
    for (path, expected) in [
        ("secret", json!(["secret/", "kv", {"version": "2"}])),
        ("secret/inner/ca", json!(["secret/", "kv", {"version": "2"}])),
        ("team/kv/a/b", json!(["team/kv/", "kv", {"version": "1"}])),
        ("conjur/secret/a", json!(["conjur/", "kv", {"version": "1"}])),
        ("pki", json!(["pki/", "pki", null])),
        ("pki/issuer/default/issue/web", json!(["pki/", "pki", null])),
        ("db/creds/rw", json!(["db/", "database", null])),
        ("static/static-creds/app", json!(["static/", "database", null])),
    ] {
        let found = kv.data("stranger", &format!("GET sys/internal/ui/mounts/{path}")).await;
        assert_eq!(json!([found["path"], found["type"], found["options"]]), expected);
    }
    for path in ["team", "app/db", "secrets", "sys/x", "none/creds/x", "none/issue/web"] {
        kv.refuses("admin", &format!("GET sys/internal/ui/mounts/{path}"), "", 403).await;
    }
}

#[tokio::test]
async fn paths_that_resemble_other_engines_are_secrets_unless_the_ca_exists() {
    let kv = Kv::start().await;
    for path in ["app/ca", "tls/cert/1", "creds/x", "sts/x", "static-creds/x", "sign/x", "revoke"] {
        kv.put(path, json!({ "path": path })).await;
        assert_eq!(kv.get(path).await, json!({ "path": path }));
        kv.call_with(&[], &format!("GET secret/data/{path}"), "").await.is(403);
    }
    kv.load_policy("demo", "- !webservice conjur/secret/data/app/ca").await;
    assert_eq!(
        kv.data("admin", "GET sys/internal/ui/mounts/secret/data/app/ca").await["type"],
        "pki"
    );
    assert_ne!(kv.call("admin", "GET secret/data/app/ca", "").await.status, 200);
}

#[tokio::test]
async fn malformed_paths_and_unsupported_operations_change_nothing() {
    let kv = Kv::start().await;
    kv.put("a", json!({"k": "v"})).await;
    let body = r#"{"data":{"k":"w"}}"#;
    for path in ["a//b", "/a", "./a", "b/../a", "a%2F%2Fb", "%2E%2E/a"] {
        for method in ["GET", "PUT", "DELETE"] {
            kv.refuses("admin", &format!("{method} secret/data/{path}"), body, 400).await;
        }
    }
    for request in [
        "PUT secret/delete/a",
        "PUT secret/undelete/a",
        "PUT secret/destroy/a",
        "DELETE secret/config",
        "LIST secret/data",
        "PUT secret/subkeys/a",
        "PATCH team/kv/a",
        "DELETE secret/metadata/a?version=1",
    ] {
        assert!(kv.refuses("admin", request, body, 405).await.ends_with(" instead"));
    }
    kv.refuses("admin", "PUT secret/data/", body, 400).await;
    kv.refuses("admin", "PUT secret/a", body, 404).await;
    kv.refuses("admin", "PUT app/db", body, 404).await;
    kv.refuses("admin", "GET secret/data/a?version=x", "", 400).await;
    let token = kv.token("admin");
    let wrapped = [("x-vault-token", token.as_str()), ("x-vault-wrap-ttl", "60")];
    kv.call_with(&wrapped, "GET secret/data/a", "").await.is(400);
}

#[tokio::test]
async fn follower_serves_reads_until_it_is_too_stale_and_then_never_returns_404() {
    let kv = Kv::start().await;
    kv.put("a", json!({"k": "v"})).await;
    let header = kv.auth_header("demo/admin").await;
    kv.become_follower_without_leader();
    assert_eq!(kv.get("a").await, json!({"k": "v"}));
    kv.refuses("admin", "DELETE secret/data/a", "", 503).await;
    for (query, status) in
        [("", 503), ("standbyok=false", 503), ("standbyok", 200), ("perfstandbyok=true", 200)]
    {
        kv.call_with(&[], &format!("GET sys/health?{query}"), "").await.is(status);
    }

    *kv.consensus.age.lock().unwrap() = Some(Duration::from_mins(10));
    kv.call_with(&[], "GET sys/health?standbyok=true", "").await.is(503);
    for token in [&kv.token("admin"), header.split('"').nth(1).unwrap()] {
        for request in
            ["GET secret/data/b", "LIST secret/metadata/b", "GET new/data/a", "GET new/data/ca"]
        {
            kv.call_with(&[("x-vault-token", token)], request, "").await.is(503);
        }
    }
}

#[tokio::test]
async fn reads_work_during_an_upgrade_and_writes_wait_for_it() {
    let kv = Kv::at_level(feature_level::SECRET_DELIVERY - 1).await;
    kv.set_variable("secret/mixed/allowed", "1").await;
    kv.set_variable("secret/mixed/allowed", "2").await;
    let read = kv.data("admin", "GET secret/data/mixed").await;
    assert_eq!(json!([read["data"], read["metadata"]["version"]]), json!([{"allowed": "2"}, 1]));
    kv.refuses("admin", "PUT secret/data/mixed", r#"{"data":{"allowed":"3"}}"#, 503).await;
}

#[tokio::test]
async fn unknown_system_path_has_a_json_error_without_any_header() {
    let kv = Kv::start().await;
    for request in ["GET sys/policies/acl", "GET auth/token/accessors"] {
        assert!(kv.call_with(&[], request, "").await.is(404).json()["errors"][0].is_string());
    }
}
