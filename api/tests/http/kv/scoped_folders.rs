//! Permits on only the keys, or only the subfolders, of a folder.

use conclave_domain::model::feature_level;
use serde_json::json;

use super::fixture::{Kv, Status as _, permit};

const ROOT: &str = "PATCH /policies/demo/policy/root";
const ALL: &str = "read, execute, update, create";
const DATA: &str = r#"{"data":{"k":"v","added":"v"}}"#;

#[tokio::test]
async fn scopes_divide_the_reads_additions_and_lists_of_a_folder() {
    let kv = Kv::start().await;
    let permits =
        permit("user own", ALL, "secret/shop/.") + &permit("user below", ALL, "secret/shop/./*");
    kv.load_policy("demo", &format!("- [!user own, !user below]\n{permits}")).await;
    for (path, allowed, refused) in
        [("shop", "own", "below"), ("shop/a", "below", "own"), ("shop/a/b", "below", "own")]
    {
        let (read, write) = (format!("GET secret/data/{path}"), format!("PUT secret/data/{path}"));
        kv.refuses(refused, &write, DATA, 403).await;
        kv.call(allowed, &write, r#"{"data":{"k":"v"}}"#).await.is(200);
        kv.call(allowed, &write, DATA).await.is(200);
        assert_eq!(kv.data(allowed, &read).await["data"], json!({"k": "v", "added": "v"}));
        assert!(kv.call(refused, &read, "").await.status.is_client_error());
        let variable = format!("GET /secrets/demo/variable/secret/{path}/added");
        kv.conjur_as(allowed, &variable, "").await.is(200);
        kv.conjur_as(refused, &variable, "").await.is(404);
    }
    for (user, paths, keys, folders) in
        [("own", json!(["shop"]), 2, json!([])), ("below", json!(["shop/"]), 0, json!(["a"]))]
    {
        kv.refuses(user, "PUT secret/data/shopping", DATA, 403).await;
        assert_eq!(kv.data(user, "LIST secret/metadata").await["keys"], paths);
        let listed = kv.conjur_as(user, "GET /folders/demo/secret/shop", "").await.is(200).json();
        assert_eq!((&listed["count"], &listed["folders"]), (&json!(keys), &folders));
        assert_eq!(listed["can_create"], user == "own");
    }

    let scoped = "secret%2Fshop%2F.%2F*";
    let access = kv.conjur(&format!("GET /access/demo/folder/{scoped}"), "").await;
    assert!(access.is(200).text().contains("user:below") && !access.text().contains("user:own"));
    assert!(kv.conjur(&format!("GET /folders/demo/{scoped}"), "").await.status.is_client_error());

    let denial = permit("user below", ALL, "secret/shop/./*").replace("!permit", "!deny");
    let denied = kv.conjur(ROOT, denial).await;
    let undo = format!("POST /undo/demo/{}", denied.is(201).header("x-conclave-undo"));
    kv.conjur_as("below", "GET /secrets/demo/variable/secret/shop/a/k", "").await.is(404);
    kv.call("own", "GET secret/data/shop", "").await.is(200);
    kv.conjur(&undo, "").await.is(200);
    kv.call("below", "GET secret/data/shop/a", "").await.is(200);

    for (path, allowed, refused) in [("shop", "own", "below"), ("shop/a", "below", "own")] {
        let deletion = kv.write_folder("admin", &format!("secret/{path}"), &[("k", None)]);
        let undo = format!("POST /undo/demo/{deletion}");
        assert!(kv.conjur_as(refused, &undo, "").await.status.is_client_error());
        kv.conjur_as(allowed, &undo, "").await.is(200);
    }
}

#[tokio::test]
async fn shown_policy_restores_the_same_scopes() {
    let kv = Kv::start().await;
    let permits =
        permit("user viewer", "read", "app/.") + &permit("user stranger", "read", "app/./*");
    let show = async || kv.conjur("GET /policies/demo/policy/app", "").await.is(200).text();
    let without = show().await;
    kv.conjur(ROOT, permits.clone()).await.is(201);
    let shown = show().await;
    kv.conjur(ROOT, permits.replace("!permit", "!deny")).await.is(201);
    assert_eq!(show().await, without);
    kv.conjur(ROOT, shown).await.is(201);
    for (user, status) in [("stranger", 200), ("viewer", 404)] {
        kv.conjur_as(user, "GET /resources/demo/variable/app/db/user", "").await.is(status);
    }
    kv.conjur_as("viewer", "GET /resources/demo/folder/app", "").await.is(200);
}

#[tokio::test]
async fn settings_of_a_mount_need_both_scopes() {
    let kv = Kv::start().await;
    let (request, body) = ("PUT secret/config", r#"{"cas_required":true}"#);
    let capabilities = async |user: &str| {
        let reply =
            kv.call(user, "POST sys/capabilities-self", r#"{"path":"secret/config"}"#).await;
        reply.is(200).json()["data"]["capabilities"].take()
    };
    for (user, folder) in [("stranger", "secret/."), ("viewer", "secret/./*")] {
        kv.conjur(ROOT, permit(&format!("user {user}"), ALL, folder)).await.is(201);
        kv.call(user, request, body).await.is(403);
        kv.call(user, "GET secret/config", "").await.is(403);
        assert_eq!(capabilities(user).await, json!(["deny"]));
    }
    kv.conjur(ROOT, permit("user viewer", ALL, "secret/.")).await.is(201);
    kv.call("viewer", request, body).await.is(204);
    assert_eq!(capabilities("viewer").await, json!(["read", "update"]));
}

#[tokio::test]
async fn scope_is_refused_until_all_members_know_it() {
    let kv = Kv::at_level(feature_level::FOLDERS).await;
    for request in [ROOT.to_owned(), format!("{ROOT}?dryRun=true")] {
        kv.conjur(&request, permit("user viewer", "read", "secret/.")).await.is(503);
    }
    kv.conjur(ROOT, permit("user viewer", "read", "secret")).await.is(201);
}
