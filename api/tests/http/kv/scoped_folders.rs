//! Permits on only the keys, or only the subfolders, of a folder.

use conclave_domain::feature_level;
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
    kv.conjur(ROOT, format!("- [!user own, !user below]\n{permits}")).await.is(201);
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
    kv.conjur(ROOT, denial).await.is(201);
    kv.conjur_as("below", "GET /secrets/demo/variable/secret/shop/a/k", "").await.is(404);
    kv.call("own", "GET secret/data/shop", "").await.is(200);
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
