//! The mounts and capabilities that a caller is told about.

use serde_json::json;

use super::fixture::{Kv, Status as _, permit};

const ENGINES: &str = "
- !host web
- !webservice conjur/pki/ca
- !webservice {id: conjur/pki/ca/web, annotations: {ca/dns: web.example.com}}
- !policy {id: conjur/issuers/shop, annotations: {issuer/type: postgresql, issuer/roles: rw}}
- !variable static/app/username
- !variable {id: static/app/password, annotations: {rotation/rotator: postgresql/password, rotation/ttl: P1D}}
";
const ROLES: &str = "
- !variable {id: data/dynamic/db/rw, annotations: {dynamic/issuer: shop, dynamic/role: rw}}
- !permit {role: !host web, privilege: execute, resource: !variable data/dynamic/db/rw}
- !permit {role: !host web, privilege: sign, resource: !webservice conjur/pki/ca/web}
";

async fn start() -> Kv {
    let kv = Kv::start().await;
    kv.load_policy("demo", ENGINES).await;
    kv.load_policy("demo", ROLES).await;
    kv.load_policy("demo", &permit("user viewer", "read, execute", "team/kv/shop")).await;
    kv.put("shop/db", json!({"k": "v"})).await;
    kv
}

#[tokio::test]
async fn caller_is_shown_only_the_mounts_that_it_can_use() {
    let kv = start().await;
    for (user, expected) in [
        ("admin", "conjur/ db/ pki/ secret/ static/ team/kv/"),
        ("reader", "conjur/ secret/"),
        ("partial", "conjur/ secret/"),
        ("viewer", "conjur/ secret/ team/kv/"),
        ("host/web", "conjur/ db/ pki/"),
        ("stranger", ""),
    ] {
        let mounts = kv.data(user, "GET sys/mounts").await;
        let paths: Vec<_> = mounts.as_object().unwrap().keys().cloned().collect();
        assert_eq!(paths.join(" "), expected, "{user}");
        assert_eq!(kv.data(user, "GET sys/internal/ui/mounts").await["secret"], mounts);
    }
    let mount = kv.call("reader", "GET sys/mounts/secret/", "").await.is(200).json();
    assert_eq!(json!([mount["type"], mount["data"]["options"]]), json!(["kv", {"version": "2"}]));
    for path in ["team/kv", "secret/shop", "missing"] {
        kv.refuses("reader", &format!("GET sys/mounts/{path}"), "", 400).await;
    }
}

#[tokio::test]
async fn capabilities_follow_from_privileges_and_do_not_reveal_paths() {
    const REQUEST: &str = "PUT sys/capabilities-self";
    let kv = start().await;
    for (user, path, expected) in [
        ("admin", "secret/data/shop/db", "create delete patch read update"),
        ("admin", "conjur/app/db", "list read"),
        ("admin", "static/static-creds/app", "read"),
        ("admin", "pki/revoke", "update"),
        ("writer", "secret/destroy/shop/db", "update"),
        ("writer", "secret/data/new", "create"),
        ("reader", "secret/data/shop/db", "read"),
        ("reader", "secret/metadata/", "list"),
        ("reader", "secret/destroy/shop/db", "deny"),
        ("partial", "secret/data/mixed", "delete patch read update"),
        ("viewer", "secret/data/mixed", "deny"),
        ("viewer", "team/kv/shop/new", "list read"),
        ("host/web", "db/creds/rw", "read"),
        ("host/web", "db/sts/rw", "deny"),
        ("host/web", "pki/sign/web", "update"),
        ("host/web", "pki/issue/web", "deny"),
        ("stranger", "secret/metadata/shop/db", "deny"),
        ("stranger", "secret/metadata/missing", "deny"),
        ("stranger", "db/creds/rw", "deny"),
        ("stranger", "auth/token/lookup-self", "read"),
    ] {
        let body = json!({ "path": path }).to_string();
        let found = kv.call(user, REQUEST, &body).await.is(200).json();
        let expected = json!(expected.split(' ').collect::<Vec<_>>());
        assert_eq!(found["data"][path], expected, "{user}: {path}");
        assert_eq!(found["capabilities"], expected);
    }
    let several = kv.call("reader", REQUEST, r#"{"paths":["data","secret/data/shop/db"]}"#).await;
    assert_eq!(several.json()["data"], json!({"data": ["deny"], "secret/data/shop/db": ["read"]}));
    for body in ["null".to_owned(), json!({ "paths": vec!["a"; 101] }).to_string()] {
        kv.refuses("reader", REQUEST, &body, 400).await;
    }
}
