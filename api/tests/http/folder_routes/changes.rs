//! Setting, importing, copying and deleting the secrets of a folder.

use std::sync::Arc;

use conclave_api_core::ports::{RaftRole, Secret};
use conclave_api_core::request::secret_value::seal_value;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::feature_level;
use conclave_domain::rules::folder_write::FolderWrite;
use http::Method;
use serde_json::{Map, Value, json};

use super::fixture::{DEV, PROD, Shop, file};
use crate::harness::TestServer;
use crate::harness::console::{self, PAGE};

const DEV_PREVIEW: &str = "/folders/demo/shop%2Fdev?dryRun=true";

fn with(mut body: Value, flag: &str) -> Value {
    body[flag] = true.into();
    body
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn import_is_previewed_and_then_writes_all_or_nothing() {
    let shop = Shop::start().await;
    let first = file(".env", "A=s3cret\nEMPTY=\nLogging:Level=b#c\n");
    let preview = shop.post("dev", DEV_PREVIEW, first.clone()).await;
    assert_eq!(preview.keys(), ["A added null", "EMPTY added null", "Logging:Level added null"]);
    assert_eq!(preview.ok()["keys"][2]["line"], 3);
    assert_eq!(preview.ok()["keys"][2]["warning"], "The # is part of the value.");
    assert_eq!(preview.audit, ["validate success demo:folder:shop/dev"]);
    assert!(!preview.has_written);
    let done = shop.post("dev", DEV, first.clone()).await;
    assert_eq!(done.keys(), ["A added 1", "EMPTY added 1", "Logging:Level added 1"]);
    assert_eq!(done.audit[0], "update success shop/dev/A");
    assert_eq!(shop.value("shop/dev/EMPTY").await, b"");

    let again = shop.post("dev", DEV, first).await;
    assert_eq!(again.keys()[0], "A unchanged 1");
    assert_eq!((again.audit.len(), &*again.audit[0]), (3, "fetch success shop/dev/A"));
    assert!(!again.has_written);

    let second = file("app.yml", "A: other\nB: 1.10\n");
    let preview = shop.post("dev", DEV_PREVIEW, second.clone()).await;
    assert_eq!(preview.keys(), ["A conflict null", "B added null"]);
    let refused = shop.post("dev", DEV, second.clone()).await;
    assert!(refused.error(409).contains("'A'"));
    assert_eq!(refused.audit[0], "fetch failure shop/dev/A");
    let skipped = shop.post("dev", DEV, with(second.clone(), "skip_existing")).await;
    assert_eq!(skipped.keys(), ["A skipped 1", "B added 1"]);
    assert_eq!(skipped.audit, ["update success shop/dev/B"]);
    let overwritten = shop.post("dev", DEV, with(second, "overwrite")).await;
    assert_eq!(overwritten.keys(), ["A changed 2", "B unchanged 1"]);
    assert_eq!(shop.value("shop/dev/B").await, b"1.10");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn import_writes_nothing_if_an_unchanged_key_changes_before_the_commit() {
    let shop = Shop::start().await;
    shop.set(DEV, json!({"A": "same", "B": "old"})).await;
    let rival = Command::WriteFolder(
        FolderWrite {
            folder: "demo:folder:shop/dev".parse().unwrap(),
            values: [("A".to_owned(), None)].into(),
            overwrite: true,
            unchanged: [].into(),
        },
        None,
    );
    let rival = shop.server.envelope(Actor::Role("demo:user:admin".parse().unwrap()), rival);
    shop.server.consensus.commit_first.lock().unwrap().push(rival);

    let body = json!({"values": {"A": "same", "B": "new"}, "overwrite": true});
    let headers = [("idempotency-key", "0123456789abcdef0123456789abcdef")];
    let refused = shop.send("dev", DEV, &headers, Some(&body)).await.reply;
    assert_eq!(refused.status, 409, "{}", refused.text());
    assert!(refused.headers.contains_key("retry-after"));
    assert_eq!(shop.value("shop/dev/B").await, b"old");
    shop.send("dev", DEV, &headers, Some(&body)).await.ok();
    assert_eq!(shop.value("shop/dev/A").await, b"same");
    assert_eq!(shop.value("shop/dev/B").await, b"new");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn preview_does_not_confirm_a_guess_without_the_execute_privilege() {
    let shop = Shop::start().await;
    shop.set(DEV, json!({"A": "s3cret"})).await;
    for guess in ["s3cret", "wrong"] {
        let body = json!({"values": {"A": guess}});
        assert_eq!(shop.post("blind", DEV_PREVIEW, body.clone()).await.keys(), ["A conflict null"]);
        let preview = shop.post("blind", DEV_PREVIEW, with(body, "overwrite")).await;
        assert_eq!(preview.keys(), ["A changed null"]);
    }
    let hidden = shop.refuses("eve", DEV, json!({"values": {"A": "1"}}), 403).await;
    let missing = shop.refuses("eve", DEV, json!({"values": {"B": "1"}}), 403).await;
    assert_eq!(hidden.replace("/A", "/B"), missing);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_change_is_refused_like_its_dry_run() {
    let shop = Shop::start().await;
    let many: Map<String, Value> = (0..=1000).map(|at| (format!("K{at}"), json!("1"))).collect();
    for (body, cause) in [
        (json!({}), "exactly one"),
        (json!({"values": {"A": "1"}, "delete": ["B"]}), "exactly one"),
        (json!({"values": {}}), "got 0"),
        (json!({"values": many}), "got 1001"),
        (json!({"values": "s3cret"}), "wrong type"),
        (json!({"values": {"A": "1"}, "dryRun": true}), "unknown field"),
        (json!({"values": {"A": "s3cret!"}, "base64": true}), "Base64"),
        (json!({"values": {"A": "x".repeat((1 << 20) + 1)}}), "1048576 bytes"),
        (json!({"values": {"A": "1", "../prod/A": "1"}}), "../prod/A"),
        (json!({"delete": ["A"], "skip_existing": true}), "cannot be combined"),
        (json!({"copy_from": "/shop"}), "'copy_from' is invalid"),
        (json!({"copy_from": "shop"}), "'shop/' into itself"),
        (file("app.env", "A=1\ns3cret\n"), "app.env, line 2: expected KEY=value"),
        (file("app.json", "{\"A\": 1,\n\"..\": \"s3cret\"}"), "app.json, line 2: "),
    ] {
        let message = shop.refuses("dev", DEV, body, 422).await;
        assert!(message.contains(cause), "{message}");
    }
    let body = json!({"values": {"A": "1"}});
    assert!(shop.refuses("dev", PROD, body.clone(), 403).await.contains("'shop/prod/'"));
    shop.post("dev", &format!("{DEV}?dry_run=true"), body).await.error(400);
    let dynamic = json!({"values": {"db": "1"}, "overwrite": true});
    let message = shop.refuses("admin", "/folders/demo/data/dynamic", dynamic, 422).await;
    assert!(message.contains("dynamic secret"), "{message}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copy_needs_execute_on_every_source_and_is_audited_on_both_sides() {
    let shop = Shop::start().await;
    let binary = json!({"values": {"A": "/wA=", "db/user": "YXBw"}, "base64": true});
    shop.post("admin", PROD, binary).await.ok();
    shop.server.load_policy("demo", "- !variable shop/prod/UNSET").await;
    let (folder, key) = (json!({"copy_from": "shop/prod/"}), json!({"copy": {"B": "shop/prod/A"}}));
    shop.refuses("dev", DEV, folder.clone(), 404).await;
    shop.refuses("dev", DEV, key.clone(), 404).await;
    let grant = |privilege: &str| {
        format!(
            "- !permit {{role: !user dev, privilege: {privilege}, resource: !folder shop/prod}}"
        )
    };
    shop.server.load_policy("demo", &grant("read")).await;
    let message = shop.refuses("dev", DEV, folder.clone(), 403).await;
    assert!(message.contains("'shop/prod/A', 'shop/prod/db/user'"), "{message}");
    shop.server.load_policy("demo", &grant("execute")).await;

    let copied = shop.post("dev", DEV, key).await;
    assert_eq!(copied.audit, ["fetch success shop/prod/A", "update success shop/dev/B"]);
    let copied = shop.post("dev", DEV, folder).await;
    assert_eq!(copied.keys(), ["A added 1", "db/user added 1"]);
    assert!(copied.ok()["warnings"][0].as_str().unwrap().contains("'shop/prod/UNSET'"));
    assert_eq!(shop.value("shop/dev/A").await, b"\xff\0");

    for body in [json!({"copy_from": "data/dynamic"}), json!({"copy": {"C": "data/dynamic/db"}})] {
        let omitted = shop.post("admin", DEV, body).await;
        let warning = "dynamic secrets are omitted: 'data/dynamic/db'";
        assert_eq!(omitted.ok(), json!({"keys": [], "warnings": [warning]}));
        assert!(!omitted.has_written);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copy_is_limited_by_the_size_of_its_values() {
    let shop = Shop::start().await;
    shop.set(DEV, json!({"LARGE": "x".repeat(1 << 20)})).await;
    for (count, limit) in [(9, "8 MiB"), (33, "32 MiB")] {
        let copy: Map<String, Value> =
            (0..count).map(|at| (format!("K{at}"), json!("shop/dev/LARGE"))).collect();
        assert!(shop.refuses("dev", DEV, json!({"copy": copy}), 422).await.contains(limit));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deletion_can_be_undone_and_spares_declared_variables() {
    let shop = Shop::start().await;
    let rotated = "{rotation/rotator: postgresql/password, rotation/ttl: P1D}";
    let policy = format!("- !variable {{id: shop/dev/db/password, annotations: {rotated}}}");
    shop.server.load_policy("demo", &policy).await;
    shop.set(DEV, json!({"A": "s3cret", "db/password": "set by hand"})).await;
    shop.refuses("dev", DEV, json!({"delete": ["A", "db/password"]}), 422).await;
    shop.refuses("dev", DEV, json!({"delete": ["A", "MISSING"]}), 404).await;
    shop.refuses("viewer", DEV, json!({"delete": ["A"]}), 403).await;
    let deleted = shop.post("dev", DEV, json!({"delete": ["A"]})).await;
    assert_eq!(deleted.keys(), ["A deleted null"]);
    assert_eq!(deleted.audit, ["remove success shop/dev/A"]);
    let undo = format!("/undo/demo/{}", deleted.reply.header("x-conclave-undo"));
    shop.post("dev", &undo, json!({})).await.ok();
    assert_eq!(shop.value("shop/dev/A").await, b"s3cret");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeated_change_gets_its_first_result_and_changes_nothing() {
    let shop = Shop::start().await;
    shop.set(DEV, json!({"OLD": "1", "GONE": "1"})).await;
    for (user, body) in [
        ("blind", json!({"values": {"NEW": "2"}})),
        ("dev", json!({"values": {"OLD": "2", "NEXT": "2"}, "overwrite": true})),
        ("dev", json!({"delete": ["GONE"]})),
    ] {
        let send = || shop.send(user, DEV, &[("idempotency-key", "k")], Some(&body));
        let first = send().await;
        shop.set(DEV, json!({"NEW": "later", "OLD": "later", "GONE": "later"})).await;
        let again = send().await;
        assert_eq!(again.ok(), first.ok());
        assert_eq!(again.reply.header("x-conclave-undo"), first.reply.header("x-conclave-undo"));
        assert!(first.has_written && !again.has_written);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lagging_node_compares_with_the_newest_value() {
    let shop = Shop::start().await;
    shop.set(DEV, json!({"A": "1"})).await;
    let (server, resource) = (&shop.server, "demo:variable:shop/dev/A".parse().unwrap());
    let cipher = server.cipher.load_full().unwrap();
    let (value, fingerprint) = seal_value(&cipher, &resource, &Secret::new(b"2".into())).unwrap();
    let newer = server.envelope(Actor::Node, Command::SetSecret { resource, value, fingerprint });
    let token = server.auth_header("demo/dev").await;
    server.consensus.commit_at_barrier.lock().unwrap().push(newer);
    let body = json!({"values": {"A": "1"}, "overwrite": true}).to_string();
    let reply = server.send(&Method::POST, DEV, &[("authorization", &token)], body).await;
    assert_eq!(reply.json()["keys"][0]["version"], 3, "{}", reply.text());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn change_is_refused_below_the_feature_level_and_on_a_follower() {
    let server = TestServer::at_level(feature_level::FOLDERS - 1, |_| {});
    let (shop, body) = (Shop { server }, json!({"values": {"A": "1"}}));
    assert!(shop.refuses("admin", DEV, body.clone(), 503).await.contains("upgrade all members"));
    let listing = shop.get("admin", DEV).await.ok();
    assert_eq!((&listing["can_create"], &listing["can_share"]), (&json!(false), &json!(false)));

    shop.server.upgrade();
    shop.set(DEV, json!({"B": "1"})).await;
    *shop.server.consensus.role.lock().unwrap() = RaftRole::Follower;
    shop.refuses("admin", DEV, body, 405).await;
    assert_eq!(shop.get("admin", "/folder-exports/demo/shop/dev").await.ok()["content"], "B=1\n");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn console_needs_reauthentication_only_for_login_settings() {
    let Shop { server } = Shop::start().await;
    server.load_policy("demo", "- !variable conjur/authn-jwt/ci/issuer").await;
    let login = json!({"login": "admin", "password": server.api_key("demo/admin")});
    let cookie = console::cookie(&console::log_in(&server, &login).await);
    let headers = [PAGE[0], PAGE[1], ("cookie", &cookie)];
    for (path, name, code) in [
        ("shop", "A", None),
        ("conjur?dryRun=true", "authn-jwt/ci/issuer", None),
        ("conjur", "authn-jwt/ci/issuer", Some("reauthentication_required")),
        ("conjur/authn-jwt/ci", "issuer", Some("reauthentication_required")),
    ] {
        let (uri, body) = (format!("/ui/api/folders/demo/{path}"), json!({"values": {name: "1"}}));
        let reply = console::send(&server, &Method::POST, &uri, &headers, &body).await;
        assert_eq!(reply.json()["error"]["code"].as_str(), code, "{path}");
    }
    let permit = "- !permit {role: !user eve, privilege: update, resource: !folder conjur}";
    let uri = "/ui/api/policies/demo/policy/root";
    let peer = "192.0.2.7";
    let reply = server.send_unlisted(peer, Arc::default(), &Method::POST, uri, &headers, permit);
    assert_eq!(reply.await.json()["error"]["code"], "reauthentication_required");
}
