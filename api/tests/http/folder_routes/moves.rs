//! Moving secrets and folders, and undoing that.

use http::Method;
use serde_json::{Value, json};

use super::fixture::{DEV, Outcome, PROD, Shop};
use crate::harness::Reply;

const MOVES: &str = "/moves/demo";

fn request(from: &str, to: &str) -> Value {
    json!({"from": from, "to": to})
}

/// The role, the resource, and the privileges before and after.
fn access(outcome: &Outcome) -> Vec<String> {
    let summary = |change: &Value| {
        let parts = ["role", "resource", "before", "after"].map(|name| change[name].to_string());
        parts.join(" ").replace('"', "").replace("demo:", "")
    };
    outcome.ok()["access"]["changes"].as_array().unwrap().iter().map(summary).collect()
}

async fn status(shop: &Shop, user: &str, id: &str) -> u16 {
    shop.get(user, &format!("/secrets/demo/variable/{id}")).await.reply.status.as_u16()
}

async fn patch_root(shop: &Shop, text: &str) {
    let token = shop.server.auth_header("demo/admin").await;
    let headers = [("authorization", token.as_str())];
    let uri = "/policies/demo/policy/root";
    let reply = shop.server.send(&Method::PATCH, uri, &headers, text.to_owned()).await;
    assert_eq!(reply.status, 201, "{}", reply.text());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn renamed_secret_keeps_its_versions_and_leaves_no_copy() {
    let shop = Shop::start().await;
    shop.post("dev", DEV, json!({"values": {"A": "s3cret"}, "descriptions": {"A": "Text"}}))
        .await
        .ok();
    for value in ["2", "3"] {
        shop.server.clock.advance(std::time::Duration::from_secs(1));
        shop.set(DEV, json!({"A": value})).await;
    }
    shop.destroy("shop/dev/A", 2).await;
    let details = async |key: &str| {
        let uri = format!("/resources/demo/variable/shop/dev/{key}?details=true");
        let shown = shop.get("dev", &uri).await.ok();
        (shown["secrets"].clone(), shown["annotations"][0]["value"].clone())
    };
    let before = details("A").await;

    let (body, key) = (request("shop/dev/A", "shop/dev/B"), [("idempotency-key", "once")]);
    let preview = shop.post("dev", &format!("{MOVES}?dryRun=true"), body.clone()).await;
    assert!(!preview.has_written && access(&preview).is_empty());
    assert_eq!(preview.audit, ["validate success shop/dev/A"]);
    let done = shop.send("dev", MOVES, &key, Some(&body)).await;
    assert_eq!(done.ok(), preview.ok());
    assert_eq!(done.secrets(), ["moved shop/dev/B null 3"]);
    assert_eq!(done.audit, ["move success shop/dev/A", "update success shop/dev/B"]);
    let again = shop.send("dev", MOVES, &key, Some(&body)).await;
    assert_eq!((again.secrets(), again.undo_uri()), (done.secrets(), done.undo_uri()));

    assert_eq!(details("B").await, before);
    assert_eq!(shop.value("shop/dev/B?version=1").await, b"s3cret");
    assert_eq!(status(&shop, "dev", "shop/dev/A").await, 404);
    let listed = shop.get("dev", "/undo/demo").await.ok();
    assert_eq!(listed["entries"][0]["summary"], "Moved shop/dev/A to shop/dev/B");
    assert_eq!(shop.get("admin", "/trash/demo").await.ok()["secrets"], json!([]));
    let trash = shop.server.state.read(|view| {
        let mut rows = 0;
        let visit = |_, _| {
            rows += 1;
            Ok(std::ops::ControlFlow::Continue(()))
        };
        view.journal().all_trash(None, visit).unwrap();
        rows
    });
    assert_eq!(trash, 0);

    shop.destroy("shop/dev/B", 1).await;
    assert_eq!(shop.undo("blind", &done.undo_uri()).await.reply.status, 403);
    let undone = shop.undo("dev", &done.undo_uri()).await;
    assert_eq!(undone.secrets(), ["moved shop/dev/A null 3"]);
    assert_eq!(shop.values("shop/dev").await, json!({"A": "3"}));
    assert_eq!(status(&shop, "dev", "shop/dev/A?version=1").await, 404);
    shop.undo("dev", &format!("/undo/demo/{}", undone.ok()["index"])).await.ok();
    assert_eq!(shop.values("shop/dev").await, json!({"B": "3"}));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn permits_follow_a_folder_only_if_they_cover_the_same_secrets() {
    let shop = Shop::start().await;
    shop.set(DEV, json!({"A": "1", "db/B": "2"})).await;
    shop.set(PROD, json!({"C": "3"})).await;
    let permit = "- !permit {role: !user eve, privilege: execute, resource: !folder shop/prod}";
    shop.server.load_policy("demo", permit).await;

    let merge = shop.post("admin", MOVES, request("shop/dev/", "shop/prod/")).await;
    assert_eq!(
        access(&merge),
        [
            "user:blind folder:shop/prod [create,update] []",
            "user:dev folder:shop/prod [create,execute,read,update] []",
            "user:eve folder:shop/prod [] [execute]",
        ]
    );
    assert_eq!(merge.ok()["warnings"].as_array().unwrap().len(), 1);
    assert_eq!(status(&shop, "dev", "shop/prod/C").await, 404);
    let preview = shop.undo("admin", &format!("{}?dryRun=true", merge.undo_uri())).await;
    assert_eq!(access(&preview)[2], "user:eve folder:shop/dev [execute] []");
    shop.undo("admin", &merge.undo_uri()).await.ok();

    let rename = shop.post("admin", MOVES, request("shop/dev/", "shop/test/")).await;
    assert_eq!(access(&rename), [""; 0]);
    assert_eq!(shop.values("shop/test").await, json!({"A": "1", "db/B": "2"}));
    assert_eq!(status(&shop, "dev", "shop/test/db/B").await, 200);
    assert_eq!(shop.post("dev", DEV, json!({"values": {"A": "1"}})).await.reply.status, 403);
    // The developer may not move the permits back, and must not leave the secrets without them.
    assert_eq!(shop.undo("dev", &rename.undo_uri()).await.reply.status, 403);

    let deny = "- !deny {role: !user dev, privilege: execute, resource: !folder shop/test}";
    patch_root(&shop, deny).await;
    let refused = shop.undo("admin", &rename.undo_uri()).await;
    assert_eq!(refused.conflicts(), ["changed demo:folder:shop/test"]);
    patch_root(&shop, &deny.replace("deny", "permit")).await;
    shop.undo("admin", &rename.undo_uri()).await.ok();
    assert_eq!(status(&shop, "dev", "shop/dev/db/B").await, 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn declared_secret_moves_with_its_permits_or_into_its_new_declaration() {
    let shop = Shop::start().await;
    let policy = "
- [!variable old, !variable planned]
- !permit {role: !user dev, privileges: [read, execute, update], resource: !variable old}";
    shop.server.load_policy("demo", policy).await;
    shop.post("dev", "/secrets/demo/variable/old", json!(1)).await;
    shop.refuses("dev", MOVES, request("old", "shop/dev/"), 403).await;

    let moved = shop.post("admin", MOVES, request("old", "new")).await;
    assert_eq!(access(&moved), [""; 0]);
    assert_eq!(status(&shop, "dev", "new").await, 200);
    shop.undo("admin", &moved.undo_uri()).await.ok();
    let restored = shop.get("dev", "/resources/demo/variable/old").await.ok();
    assert_eq!(restored["policy"], "demo:policy:root");

    let filled = shop.post("admin", MOVES, request("old", "planned")).await;
    assert_eq!(access(&filled), ["user:dev variable:planned [execute,read,update] []"]);
    assert_eq!(shop.value("planned").await, b"1");
    shop.undo("admin", &filled.undo_uri()).await.ok();
    assert_eq!(status(&shop, "dev", "old").await, 200);
    assert_eq!(status(&shop, "admin", "planned").await, 404);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn move_that_a_copy_and_a_deletion_could_not_make_is_refused() {
    let shop = Shop::start().await;
    shop.set(DEV, json!({"A": "s3cret", "B": "s3cret"})).await;
    shop.set(PROD, json!({"A": "s3cret"})).await;
    let declared = "- [!variable up/b/x, !variable ca/key]
- !webservice {id: conjur/team/ca, annotations: {ca/private-key: ca/key, ca/certificate-chain: ca/chain}}";
    patch_root(&shop, declared).await;
    shop.set("/folders/demo/up", json!({"b/b/x": "s3cret"})).await;
    for (user, from, to, status) in [
        ("blind", "shop/dev/A", "shop/dev/C", 403),
        ("dev", "shop/dev/A", "shop/prod/", 403),
        ("dev", "shop/dev/A", "top", 403),
        ("dev", "shop/prod/A", "shop/dev/C", 404),
        ("dev", "shop/prod/", "shop/dev/old/", 404),
        ("dev", "shop/dev/A", "shop/dev/B", 409),
        ("dev", "shop/dev/A", "shop/dev/", 422),
        ("dev", "shop/dev/A", "shop/dev/../C", 422),
        ("dev", "shop/dev/", "shop/dev/inner/", 422),
        ("dev", "shop/dev/", "shop/other", 422),
        ("admin", "shop/dev/", "shop/prod/", 409),
        ("admin", "up/b/", "up/", 409),
        ("admin", "ca/key", "ca/new", 422),
        ("admin", "shop/dev/A", "conjur/authn-jwt/ci/jwks-uri", 422),
        ("admin", "data/dynamic/db", "shop/dev/db", 422),
    ] {
        shop.refuses(user, MOVES, request(from, to), status).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn undo_of_a_move_conflicts_if_either_id_has_a_new_value() {
    let shop = Shop::start().await;
    shop.set(DEV, json!({"old/A": "1", "old/B": "1"})).await;
    let undo = shop.post("dev", MOVES, request("shop/dev/old/", "shop/dev/new/")).await.undo_uri();
    let later = json!({"values": {"old/A": "2", "new/B": "2"}, "overwrite": true});
    let later = shop.post("dev", DEV, later).await.undo_uri();
    let conflicts = shop.undo("dev", &undo).await.conflicts();
    assert_eq!(conflicts, ["changed shop/dev/new/B", "changed shop/dev/old/A"]);
    for undo in [later, undo] {
        shop.undo("dev", &undo).await.ok();
    }
    assert_eq!(shop.values("shop/dev").await, json!({"old/A": "1", "old/B": "1"}));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn secret_or_permit_that_has_moved_does_not_pass_for_undone() {
    let shop = Shop::start().await;
    let import = shop.post("admin", PROD, json!({"values": {"A": "1"}})).await.undo_uri();
    let permit = "- !permit {role: !user eve, privilege: execute, resource: !folder shop/prod}";
    patch_root(&shop, permit).await;
    let grant = format!("/undo/demo/{}", shop.server.state.applied_index());
    let moved = shop.post("admin", MOVES, request("shop/prod/", "shop/live/")).await.undo_uri();
    assert_eq!(shop.undo("admin", &import).await.conflicts(), ["changed shop/prod/A"]);
    assert_eq!(shop.undo("admin", &grant).await.conflicts(), ["changed demo:folder:shop/prod"]);
    for undo in [moved, grant, import] {
        shop.undo("admin", &undo).await.ok();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn undo_of_a_move_neither_takes_back_a_revocation_nor_shares_other_secrets() {
    let shop = Shop::start().await;
    let permit =
        |name| format!("- !permit {{role: !user eve, privilege: execute, resource: {name}}}\n");
    let [old, new, folder] =
        ["!variable d/old", "!variable d/new", "!folder shop/prod"].map(permit);
    patch_root(&shop, &format!("- [!variable d/old, !variable d/new]\n{old}{new}{folder}")).await;
    shop.set("/folders/demo/d", json!({"old": "1"})).await;
    let undo = shop.post("admin", MOVES, request("d/old", "d/new")).await.undo_uri();
    patch_root(&shop, &new.replace("permit", "deny")).await;
    assert_eq!(shop.undo("admin", &undo).await.conflicts(), ["changed d/new"]);

    shop.set(PROD, json!({"A": "1"})).await;
    let undo = shop.post("admin", MOVES, request("shop/prod/", "shop/live/")).await.undo_uri();
    shop.set("/folders/demo/shop", json!({"prod/OTHER": "1", "live/LATER": "1"})).await;
    let conflicts = shop.undo("admin", &undo).await.conflicts();
    assert_eq!(conflicts, ["dependent shop/live/LATER", "dependent shop/prod/OTHER"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn move_names_nothing_that_its_reader_cannot_see() {
    let shop = Shop::start().await;
    let permit = "- !permit {role: !user eve, privilege: read, resource: !folder shop/hidden}
- !permit {role: !user dev, privilege: create, resource: !folder mine}";
    patch_root(&shop, permit).await;
    shop.set("/folders/demo/shop", json!({"dev/A": "1", "hidden/B": "1"})).await;
    let preview =
        shop.post("dev", &format!("{MOVES}?dryRun=true"), request("shop/", "mine/")).await;
    assert_eq!(preview.secrets(), ["moved mine/dev/A null 1"]);
    let undo = shop.post("admin", MOVES, request("shop/hidden/B", "shop/dev/")).await.undo_uri();
    let shown = shop.get("dev", &undo).await;
    assert_eq!(shown.secrets(), ["added shop/dev/B null null"]);
    for outcome in [preview, shown, shop.undo("dev", &undo).await] {
        let text = outcome.reply.text();
        assert!(!text.contains("shop/hidden"), "{text}");
    }
}

async fn vault(shop: &Shop, method: Method, path: &str, body: Value) -> Reply {
    let token = shop.server.auth_header("demo/admin").await;
    let headers = [("x-vault-token", token.split('"').nth(1).unwrap())];
    let body = if body.is_null() { String::new() } else { body.to_string() };
    shop.server.send(&method, &format!("/v1/kv/{path}"), &headers, body).await
}

async fn start_with_mount(requests: &[(&str, Value)]) -> Shop {
    let shop = Shop::start().await;
    let mount = "- !policy {id: kv, annotations: {kv/version: '2', kv/deletion: vault}}";
    shop.server.load_policy("demo", mount).await;
    for (path, body) in requests {
        let reply = vault(&shop, Method::POST, path, body.clone()).await;
        assert!(reply.status.is_success(), "{path}: {}", reply.text());
    }
    shop
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn destroying_a_kv_version_reaches_keys_that_were_renamed_returned_or_deleted() {
    let put =
        |value| json!({"data": {"a": 1, "renamed": value, "returned": value, "deleted": value}});
    let shop = start_with_mount(&[("data/p", put("s3cret")), ("data/p", put("fresh"))]).await;
    let deletion = shop.post("admin", "/folders/demo/kv/p", json!({"delete": ["deleted"]})).await;
    shop.post("admin", MOVES, request("kv/p/renamed", "kv/p/new")).await.ok();
    for (from, to, warnings) in [("kv/p/returned", "kv/q/", 1), ("kv/p/", "kv/r/", 0)] {
        let moved = shop.post("admin", MOVES, request(from, to)).await;
        assert_eq!(moved.ok()["warnings"].as_array().unwrap().len(), warnings);
        shop.undo("admin", &moved.undo_uri()).await.ok();
    }
    let first = vault(&shop, Method::GET, "data/p?version=1", Value::Null).await.json();
    assert_eq!(first["data"]["data"], json!({"a": 1, "new": "s3cret", "returned": "s3cret"}));

    vault(&shop, Method::POST, "destroy/p", json!({"versions": [1]})).await;
    shop.undo("admin", &deletion.undo_uri()).await.ok();
    for key in ["new", "returned", "deleted"] {
        assert_eq!(status(&shop, "admin", &format!("kv/p/{key}?version=1")).await, 404, "{key}");
        assert_eq!(shop.value(&format!("kv/p/{key}")).await, b"fresh");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kv_path_takes_its_versions_types_and_deletions_along() {
    let shop = start_with_mount(&[
        ("data/old", json!({"data": {"port": 1, "gone": "s3cret"}})),
        ("data/old", json!({"data": {"port": 2}})),
        ("data/old", json!({"data": {"port": 3, "host": "h"}})),
        ("delete/old", json!({"versions": [1]})),
        ("metadata/old", json!({"custom_metadata": {"team": "a"}})),
    ])
    .await;
    let read = async |name: &str| {
        let mut found = Vec::new();
        for path in ["metadata/_", "data/_?version=1", "data/_?version=2", "data/_"] {
            let reply = vault(&shop, Method::GET, &path.replace('_', name), Value::Null).await;
            found.push((reply.status.as_u16(), reply.json()["data"].take()));
        }
        found
    };
    let (before, absent) = (read("old").await, read("new").await);
    assert_eq!((before[1].0, &before[2].1["data"]), (404, &json!({"port": 2})));

    let undo = shop.post("admin", MOVES, request("kv/old/", "kv/new/")).await.undo_uri();
    assert_eq!((read("old").await, read("new").await), (absent.clone(), before.clone()));
    assert_eq!(status(&shop, "admin", "kv/new/gone?version=1").await, 404);
    shop.undo("admin", &undo).await.ok();
    assert_eq!((read("old").await, read("new").await), (before, absent));

    let undo = shop.post("admin", MOVES, request("kv/old/port", "kv/old/PORT")).await.undo_uri();
    assert_eq!(read("old").await[3].1["data"], json!({"PORT": 3, "host": "h"}));
    shop.undo("admin", &undo).await.ok();
    let current = &read("old").await[3].1;
    assert_eq!(current["data"], json!({"port": 3, "host": "h"}));
    assert_eq!(current["metadata"]["version"], 5);
}
