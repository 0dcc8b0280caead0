//! In a mount with `kv/deletion: vault`, each narrow privilege allows only its own requests.

use serde_json::json;

use super::fixture::{Kv, Status as _, permit};

const ANNOTATION: &str = "- !policy {id: secret, annotations: {kv/deletion: vault}}";
/// Each has a user of the same name.
const PRIVILEGES: [&str; 8] =
    ["execute", "list", "metadata", "write", "patch", "destroy", "manage", "create"];
const DATA: &str = r#"{"data":{"k":"2"}}"#;

async fn start() -> Kv {
    let kv = Kv::start().await;
    for privilege in PRIVILEGES {
        let role = format!("user {privilege}");
        kv.load_policy("demo", &format!("- !{role}\n{}", permit(&role, privilege, "secret/shop")))
            .await;
    }
    kv.put("shop/a", json!({"k": "1"})).await;
    kv
}

async fn annotate(kv: &Kv) {
    kv.conjur("PATCH /policies/demo/policy/root", ANNOTATION).await.is(201);
}

#[tokio::test]
async fn each_request_needs_its_own_privilege() {
    let kv = start().await;
    kv.call("execute", "LIST secret/metadata/shop", "").await.is(200);
    kv.call("execute", "GET secret/metadata/shop/a", "").await.is(200);
    kv.refuses("patch", "PATCH secret/data/shop/a", DATA, 403).await;
    kv.refuses("manage", "DELETE secret/metadata/shop/a", "", 403).await;

    annotate(&kv).await;
    kv.put("shop/empty", json!({})).await;
    kv.put("shop/deleted", json!({"k": "1"})).await;
    kv.call("admin", "DELETE secret/data/shop/deleted", "").await.is(204);
    for (holder, request, body, status, capability) in [
        ("execute", "GET secret/data/shop/a", "", 200, "read"),
        ("execute", "GET secret/data/shop/empty", "", 200, "read"),
        ("execute", "GET secret/data/shop/deleted", "", 404, "read"),
        ("list", "LIST secret/metadata/shop", "", 200, "list"),
        ("metadata", "GET secret/metadata/shop/a", "", 200, "read"),
        ("metadata", "GET secret/metadata/shop/empty", "", 200, "read"),
        ("write", "PUT secret/data/shop/a", DATA, 200, "update"),
        ("patch", "PATCH secret/data/shop/a", DATA, 200, "patch"),
        ("patch", "PATCH secret/data/shop/empty", r#"{"data":{}}"#, 200, "patch"),
        ("patch", "PATCH secret/data/shop/deleted", DATA, 404, "patch"),
        ("destroy", "PUT secret/undelete/shop/deleted", r#"{"versions":[1]}"#, 204, "update"),
        ("destroy", "PUT secret/delete/shop/deleted", r#"{"versions":[1]}"#, 204, "update"),
        ("destroy", "PUT secret/destroy/shop/deleted", r#"{"versions":[1]}"#, 204, "update"),
        ("manage", "DELETE secret/metadata/shop/deleted", "", 204, "delete"),
    ] {
        let inquiry = json!({ "path": request.split_once(' ').unwrap().1 }).to_string();
        for user in PRIVILEGES {
            let reply = kv.call(user, "POST sys/capabilities-self", &inquiry).await;
            let found = reply.is(200).json()["data"]["capabilities"].take();
            let is_reported = found.as_array().unwrap().contains(&json!(capability));
            assert_eq!(is_reported, user == holder, "{user}: {request}");
            if user != holder {
                kv.refuses(user, request, body, 403).await;
            }
        }
        let reply = kv.call(holder, request, body).await;
        reply.is(status);
        assert!(status != 404 || reply.json()["data"].is_object(), "{request}");
    }
    kv.call("list", "GET sys/internal/ui/mounts/secret/shop", "").await.is(200);
    kv.refuses("stranger", "GET secret/metadata/shop/a", "", 403).await;

    let custom = r#"{"custom_metadata":{"a":"b"}}"#;
    for user in ["user destroy", "user manage"] {
        kv.load_policy("demo", &permit(user, "create", "secret/shop")).await;
    }
    kv.refuses("destroy", "PUT secret/metadata/shop/a", custom, 403).await;
    kv.call("manage", "PUT secret/metadata/shop/a", custom).await.is(204);
}

#[tokio::test]
async fn list_shows_all_entries_of_its_directories_and_nothing_above_them() {
    let kv = start().await;
    annotate(&kv).await;
    kv.put("shop/b/c", json!({"k": "1"})).await;
    kv.put("shop/empty", json!({})).await;
    kv.load_policy("demo", &permit("user stranger", "list", "secret/shop/.")).await;
    for user in ["list", "stranger"] {
        let found = kv.data(user, "LIST secret/metadata/shop").await;
        assert_eq!(found["keys"], json!(["a", "b/", "empty"]));
    }
    assert_eq!(kv.data("list", "LIST secret/metadata/shop/b").await["keys"], json!(["c"]));
    kv.refuses("list", "LIST secret/metadata", "", 403).await;
    kv.refuses("stranger", "LIST secret/metadata/shop/b", "", 403).await;
}
