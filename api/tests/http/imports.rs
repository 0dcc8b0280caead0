//! The routes with which an import creates enrolled hosts and sets existing API keys.

use std::time::Duration;

use conclave_api_core::credentials::api_keys::seal_api_key;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::feature_level::CONJUR_MIGRATION;
use conclave_domain::model::outcome::{self, Rejection};
use conclave_domain::types::id::Id;
use http::Method;
use serde_json::{Value, json};

use super::harness::{Reply, TestServer, basic_header};

const KEY: &str = "2k8x4vq1m7e9tbd3r5wz6hn0c1jy8gpa2f4s9dx3t7qm5bv1e6kw0r";
const POLICY: &str = "
- !host web
- !user bob
- !user reader
- !user deputy
- !layer l
- !host-factory {id: hf, layers: !layer l}
- !permit {role: !user reader, privilege: read, resources: [!host web, !policy root]}
- !permit {role: !user reader, privilege: execute, resource: !host-factory hf}
- !permit {role: !user deputy, privilege: create, resource: !policy root}
- !permit {role: !host web, privilege: update, resource: !host web}
";
const WEB: &str = "/api-keys/demo/host/web";

async fn start(level: u32) -> TestServer {
    let server = TestServer::at_level(level, |_| {});
    server.load_policy("demo", POLICY).await;
    server.clock.advance(Duration::from_secs(1));
    server
}

async fn put(server: &TestServer, who: &str, uri: &str, key: &str) -> Reply {
    let body = json!({ "api_key": key }).to_string();
    server.send_as(&format!("demo/{who}"), &Method::PUT, uri, body).await
}

async fn logs_in(server: &TestServer, login: &str, key: &str) -> bool {
    let uri = format!("/authn/demo/{login}/authenticate");
    server.send(&Method::POST, &uri, &[], key.to_owned()).await.status == 200
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn imported_key_replaces_the_first_key_but_not_a_rotated_one() {
    let server = start(CONJUR_MIGRATION).await;
    let first = server.api_key("demo/host/web");
    let preview = put(&server, "admin", &format!("{WEB}?dryRun=true"), KEY).await;
    assert_eq!(preview.json(), json!({"matches": false, "replaceable": true}));
    assert!(logs_in(&server, "host%2Fweb", &first).await);

    for operation in ["rotate", "compare"] {
        let reply = put(&server, "admin", WEB, KEY).await;
        assert_eq!(reply.json(), json!({"matches": true, "replaceable": false}));
        let record = server.last_record();
        assert_eq!([&record["msgid"], &record["operation"]], ["api-key", operation]);
    }
    assert!(logs_in(&server, "host%2Fweb", KEY).await);
    assert!(!logs_in(&server, "host%2Fweb", &first).await);
    let basic = basic_header("host/web", KEY);
    let headers = [("authorization", basic.as_str())];
    assert_eq!(server.send(&Method::GET, "/authn/demo/login", &headers, "").await.text(), KEY);

    let rotated = server.send(&Method::PUT, "/authn/demo/api_key", &headers, "").await.text();
    assert_eq!(put(&server, "admin", WEB, KEY).await.status, 422);
    assert!(logs_in(&server, "host%2Fweb", &rotated).await);
    assert!(!logs_in(&server, "host%2Fweb", KEY).await);
    assert!(!server.spooled().contains(KEY));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn imported_key_does_not_return_with_a_new_role_of_the_same_name() {
    let server = start(CONJUR_MIGRATION).await;
    assert_eq!(put(&server, "admin", WEB, KEY).await.status, 200);
    let delete = "- !delete {record: !host web}";
    let deleted =
        server.send_as("demo/admin", &Method::PATCH, "/policies/demo/policy/root", delete);
    assert_eq!(deleted.await.status, 201);
    server.load_policy("demo", "- !host web").await;
    let preview = put(&server, "admin", &format!("{WEB}?dryRun=true"), KEY).await;
    assert_eq!(preview.json(), json!({"matches": false, "replaceable": false}));
    assert_eq!(put(&server, "admin", WEB, KEY).await.status, 422);
    assert!(!logs_in(&server, "host%2Fweb", KEY).await);
    let other = KEY.replace('x', "y");
    assert_eq!(put(&server, "admin", WEB, &other).await.status, 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn key_import_needs_a_strong_key_and_the_privilege_to_rotate() {
    let server = start(CONJUR_MIGRATION).await;
    for weak in [KEY[..44].to_owned(), KEY[..26].repeat(2), "z".repeat(52)] {
        let reply = put(&server, "admin", WEB, &weak).await;
        assert!(reply.status == 422 && !reply.text().contains(&weak[..8]), "{}", reply.text());
    }
    let host: Id = "demo:host:web".parse().unwrap();
    let sealed = seal_api_key(&server.cipher.load_full().unwrap(), &host, KEY).unwrap();
    for (who, role, status) in
        [("reader", "user:reader", 403), ("bob", "user:bob", 404), ("host/web", "host:web", 403)]
    {
        assert_eq!(put(&server, who, WEB, KEY).await.status, status, "{who}");
        // The log checks it too, because a node may have missed a revocation.
        let actor = Actor::Role(format!("demo:{role}").parse().unwrap());
        let envelope = server.envelope(actor, Command::ImportApiKey(host.clone(), sealed.clone()));
        let reply = outcome::codec::decode(&server.consensus.commit(envelope).reply).unwrap();
        assert!(
            matches!(
                reply,
                Err(Rejection::Forbidden { .. }
                    | Rejection::NotFound { .. }
                    | Rejection::Unauthenticated)
            ),
            "{who}: {reply:?}"
        );
    }
    assert!(!logs_in(&server, "host%2Fweb", KEY).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn user_who_has_set_a_password_gets_no_imported_key() {
    let server = start(CONJUR_MIGRATION).await;
    let basic = basic_header("bob", &server.api_key("demo/bob"));
    let headers = [("authorization", basic.as_str())];
    let set = server.send(&Method::PUT, "/authn/demo/password", &headers, "Correct-Horse-7").await;
    assert_eq!(set.status, 204);
    assert_eq!(put(&server, "admin", "/api-keys/demo/user/bob", KEY).await.status, 422);
    assert!(!logs_in(&server, "bob", KEY).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn imported_key_does_not_replace_a_second_factor() {
    let server = start(CONJUR_MIGRATION).await;
    assert_eq!(put(&server, "admin", "/api-keys/demo/user/bob", KEY).await.status, 200);
    assert!(logs_in(&server, "bob", KEY).await);
    let grant = "- !grant {role: !group conjur/mfa/required, member: !user bob}";
    server.update_root(&format!("- !group conjur/mfa/required\n{grant}")).await;
    assert!(!logs_in(&server, "bob", KEY).await);
}

async fn import_host(server: &TestServer, who: &str, id: &str, factory: &str) -> Reply {
    let annotations = json!({"authn-jwt/ci/sub": "vm"});
    let body = json!({"host_factory": factory, "annotations": annotations, "restricted_to": ["10.0.0.0/8"]});
    let uri = format!("/enrolled-hosts/demo/host/{id}");
    server.send_as(&format!("demo/{who}"), &Method::POST, &uri, body.to_string()).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn imported_host_has_no_policy_and_replaces_no_other_host() {
    let server = start(CONJUR_MIGRATION).await;
    for (who, id, factory, status) in [
        ("reader", "vm", "hf", 403),
        ("deputy", "vm", "hf", 404),
        ("admin", "vm", "missing", 404),
        ("admin", "conjur%2Fvm", "hf", 422),
        ("admin", "web", "hf", 409),
        ("admin", "vm", "hf", 201),
        ("admin", "vm", "hf", 409),
    ] {
        let reply = import_host(&server, who, id, factory).await;
        assert_eq!(reply.status, status, "{who} {id} {factory}: {}", reply.text());
    }
    server.succeed_as("admin", Method::PUT, "/policies/demo/policy/root", POLICY).await;
    let host = server.succeed_as("admin", Method::GET, "/resources/demo/host/vm", "").await.json();
    assert_eq!([&host["owner"], &host["policy"]], [&json!("demo:host_factory:hf"), &Value::Null]);
    assert_eq!(host["annotations"], json!([{"name": "authn-jwt/ci/sub", "value": "vm"}]));
    assert_eq!(host["restricted_to"], json!(["10.0.0.0/8"]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn undo_removes_an_imported_host() {
    let server = start(CONJUR_MIGRATION).await;
    assert_eq!(import_host(&server, "admin", "vm", "hf").await.status, 201);
    let journal = server.succeed_as("admin", Method::GET, "/undo/demo", "").await.json();
    let uri = format!("/undo/demo/{}", journal["entries"][0]["index"]);
    server.succeed_as("admin", Method::POST, &uri, "").await;
    let shown = server.send_as("demo/admin", &Method::GET, "/resources/demo/host/vm", "").await;
    assert_eq!(shown.status, 404);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn imports_wait_for_their_feature_level() {
    let server = start(CONJUR_MIGRATION - 1).await;
    assert_eq!(put(&server, "admin", WEB, KEY).await.status, 503);
    assert_eq!(import_host(&server, "admin", "vm", "hf").await.status, 503);
    server.upgrade();
    assert_eq!(put(&server, "admin", WEB, KEY).await.status, 200);
    assert_eq!(import_host(&server, "admin", "vm", "hf").await.status, 201);
}
