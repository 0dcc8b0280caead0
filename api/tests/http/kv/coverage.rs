//! Status 404 means that nothing is there, and 403 that no privilege covers the path.

use conclave_domain::model::cluster::ClusterCommand;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::feature_level::VAULT_SEMANTICS;
use conclave_domain::rules::vault_upgrade::HIDE_FORBIDDEN_PATHS;
use serde_json::json;

use super::fixture::{Kv, Status, permit};

#[tokio::test]
async fn path_without_a_privilege_is_forbidden_whether_or_not_it_exists() {
    for annotations in ["kv/version: '2'", "kv/version: '2', kv/deletion: vault"] {
        let kv = Kv::start().await;
        let mount = format!("- !policy {{id: shop, annotations: {{{annotations}}}}}\n");
        let permits = permit("user reader", "read, execute", "shop/web")
            + &permit("user partial", "execute", "shop/web/gone/.")
            + &permit("user writer", "create", "shop/web");
        kv.load_policy("demo", &(mount + &permits)).await;
        for path in ["web/db", "other/db"] {
            kv.call("admin", &format!("PUT shop/data/{path}"), r#"{"data":{"a":"1"}}"#)
                .await
                .is(200);
        }
        let forbidden = kv.call("reader", "GET shop/data/other/db", "").await;
        assert_eq!(forbidden.is(403).json(), json!({"errors": ["permission denied"]}));
        for request in [
            "GET shop/data/other/gone",
            "GET shop/data/other/db?version=2",
            "GET shop/data",
            "GET shop/subkeys/other/gone",
            "GET shop/metadata/other/db",
            "GET shop/metadata/other/gone",
            "LIST shop/metadata/other",
            "LIST shop/metadata/gone",
            "GET conjur/shop/other/db",
            "GET conjur/shop/other/gone",
        ] {
            let reply = kv.call("reader", request, "").await;
            assert_eq!(
                (reply.text(), &reply.headers),
                (forbidden.text(), &forbidden.headers),
                "{request}"
            );
        }
        for path in ["other/db", "other/gone", "web/gone"] {
            kv.call("reader", &format!("PATCH shop/data/{path}"), r#"{"data":{}}"#).await.is(403);
        }
        for (user, request, status) in [
            ("reader", "GET shop/data/web/gone", 404),
            ("reader", "GET shop/data/web/db?version=2", 404),
            ("reader", "GET shop/metadata/web/gone", 404),
            ("reader", "LIST shop/metadata/web/gone", 404),
            ("reader", "GET conjur/shop/web/gone", 404),
            ("partial", "GET shop/data/web/gone", 404),
            ("partial", "GET shop/data/web/gone/below", 403),
            ("writer", "GET shop/data/web/gone", 403),
            ("admin", "GET shop/data/gone", 404),
            ("admin", "GET conjur/gone", 404),
            ("stranger", "LIST conjur", 403),
        ] {
            assert_eq!(kv.call(user, request, "").await.status, status, "{user}: {request}");
        }
    }
}

#[tokio::test]
async fn path_without_an_engine_says_so() {
    let kv = Kv::start().await;
    for request in
        ["PUT transit/encrypt/sops", "GET cubbyhole/a", "PUT ssh/sign/web", "GET secret/a"]
    {
        for (user, status) in [("admin", 404), ("reader", 403)] {
            assert!(kv.refuses(user, request, "", status).await.contains("mount"), "{request}");
        }
    }
}

#[tokio::test]
async fn upgrade_keeps_status_404_until_the_setting_is_removed() {
    let kv = Kv::at_level(VAULT_SEMANTICS - 1).await;
    kv.put("a", json!({"k": "v"})).await;
    let statuses = async || {
        let mut found = Vec::new();
        for request in ["GET secret/data/a", "LIST secret/metadata", "GET gone/a"] {
            found.push(kv.call("stranger", request, "").await.status.as_u16());
        }
        found
    };
    assert_eq!(statuses().await, [404; 3]);
    kv.upgrade();
    assert_eq!(statuses().await, [404; 3]);
    let changes = [(HIDE_FORBIDDEN_PATHS.to_owned(), None)].into();
    kv.propose(Actor::Node, Command::Cluster(ClusterCommand::ChangeSettings { changes, by: None }));
    assert_eq!(statuses().await, [403; 3]);
}

#[tokio::test]
async fn only_a_read_may_begin_with_a_slash() {
    let kv = Kv::start().await;
    kv.put("a", json!({"k": "v"})).await;
    assert_eq!(kv.data("admin", "GET /secret/data/a").await["data"], json!({"k": "v"}));
    kv.refuses("admin", "GET /secret/data//a", "", 400).await;
    kv.refuses("admin", "DELETE /secret/data/a", "", 400).await;
}

#[tokio::test]
async fn json_has_a_media_type_without_a_charset() {
    let kv = Kv::start().await;
    kv.put("a", json!({"k": "v"})).await;
    for path in [
        "sys/health",
        "sys/init",
        "sys/leader",
        "sys/seal-status",
        "sys/mounts",
        "secret/data/a",
        "gone",
    ] {
        let reply = kv.call("admin", &format!("GET {path}"), "").await;
        assert_eq!(reply.headers["content-type"], "application/json", "{path}");
    }
}
