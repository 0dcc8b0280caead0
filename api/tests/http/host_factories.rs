//! Host factories: expiry, address ranges, repeated requests, limited uses, and switched off.

use std::time::Duration;

use conclave_api_core::credentials::api_keys::{api_key_digest, seal_api_key};
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::feature_level;
use conclave_domain::model::outcome::{self, Rejection};
use conclave_domain::types::id::Id;
use http::{Method, StatusCode};

use super::harness::TestServer;

const POLICY: &str = "- !policy\n  id: app\n  body:\n  - !layer web\n  - !host-factory {id: hf, layers: !layer web}\n";
const TOKENS: &str =
    "/host_factory_tokens?host_factory=demo:host_factory:app/hf&expiration=2023-11-14T22:14:20Z";

async fn token(server: &TestServer, more: &str) -> String {
    let reply = server.send_as("demo/admin", &Method::POST, &format!("{TOKENS}{more}"), "").await;
    assert_eq!(reply.status, StatusCode::OK, "{}", reply.text());
    reply.json()[0]["token"].as_str().unwrap().to_owned()
}

fn header(token: &str) -> String {
    format!("Token token=\"{token}\"")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn expired_host_factory_token_is_refused_and_not_listed() {
    let server = TestServer::new();
    server.load_policy("demo", POLICY).await;
    let token = header(&token(&server, "").await);
    let enrol = |id: &str| format!("/host_factories/hosts?id={id}");
    let headers = [("authorization", token.as_str())];
    server.clock.advance(Duration::from_secs(59));
    let reply = server.send(&Method::POST, &enrol("app/a"), &headers, "").await;
    assert_eq!(reply.status, StatusCode::CREATED, "{}", reply.text());
    server.clock.advance(Duration::from_secs(1));
    let reply = server.send(&Method::POST, &enrol("app/b"), &headers, "").await;
    assert_eq!((reply.status, reply.text().as_str()), (StatusCode::UNAUTHORIZED, ""));
    let shown = server
        .send_as("demo/admin", &Method::GET, "/resources/demo/host_factory/app%2Fhf", "")
        .await;
    assert_eq!(shown.json()["tokens"], serde_json::json!([]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn host_factory_token_cidr_uses_the_address_from_trusted_proxies_only() {
    let server = TestServer::new();
    server.load_policy("demo", POLICY).await;
    let token = header(&token(&server, "&cidr[]=198.51.100.0/24").await);
    let headers = [("authorization", token.as_str()), ("x-forwarded-for", "198.51.100.9")];
    let uri = "/host_factories/hosts?id=app/a";
    let forged = server.send_from("192.0.2.7", &Method::POST, uri, &headers, "").await;
    assert_eq!(forged.status, StatusCode::UNAUTHORIZED);
    let trusted = server.send_from("10.9.0.1", &Method::POST, uri, &headers, "").await;
    assert_eq!(trusted.status, StatusCode::CREATED, "{}", trusted.text());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeated_host_factory_requests_get_the_first_response() {
    let server = TestServer::new();
    server.load_policy("demo", POLICY).await;
    let admin = server.auth_header("demo/admin").await;
    let headers = [("authorization", admin.as_str()), ("idempotency-key", "once")];
    let first = server.send(&Method::POST, TOKENS, &headers, "").await;
    let again = server.send(&Method::POST, TOKENS, &headers, "").await;
    assert_eq!(first.text(), again.text());
    let token = header(first.json()[0]["token"].as_str().unwrap());
    let headers = [("authorization", token.as_str()), ("idempotency-key", "once")];
    let uri = "/host_factories/hosts?id=app/a";
    let first = server.send(&Method::POST, uri, &headers, "").await;
    assert_eq!(first.status, StatusCode::CREATED);
    let again = server.send(&Method::POST, uri, &headers, "").await;
    assert_eq!(first.text(), again.text());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn host_factory_token_is_refused_after_max_uses() {
    let server = TestServer::at_level(feature_level::LIMITED_USE_TOKENS - 1, |_| {});
    server.load_policy("demo", POLICY).await;
    let limited = |uses| format!("{TOKENS}&max_uses={uses}");
    for wrong in ["0", "-1", "many", "", "4294967296"] {
        let reply = server.send_as("demo/admin", &Method::POST, &limited(wrong), "").await;
        let expected_message = format!("Invalid value for parameter 'max_uses': {wrong}");
        assert_eq!(
            (reply.status, reply.json()["error"]["message"].as_str()),
            (StatusCode::UNPROCESSABLE_ENTITY, Some(expected_message.as_str()))
        );
    }
    // The command is not proposed before all members support it.
    let reply = server.send_as("demo/admin", &Method::POST, &limited("2"), "").await;
    assert_eq!(reply.status, StatusCode::SERVICE_UNAVAILABLE);
    let message = server.audit_records().last().unwrap()["message"].as_str().unwrap().to_owned();
    assert!(message.contains("requires feature level 3"), "{message}");
    server.upgrade();
    let tokens = server.send_as("demo/admin", &Method::POST, &limited("2"), "").await.json();
    assert_eq!(tokens[0]["uses_left"], 2);
    let bearer = header(tokens[0]["token"].as_str().unwrap());

    let left = async || {
        let uri = "/resources/demo/host_factory/app%2Fhf";
        server.send_as("demo/admin", &Method::GET, uri, "").await.json()["tokens"][0].clone()
    };
    let enrol = async |id: &str, key: &str| {
        let headers = [("authorization", bearer.as_str()), ("idempotency-key", key)];
        let headers = if key.is_empty() { &headers[..1] } else { &headers[..] };
        let uri = format!("/host_factories/hosts?id={id}");
        server.send(&Method::POST, &uri, headers, "").await
    };
    // A refused enrolment does not count as a use.
    assert_eq!(enrol("conjur/x", "").await.status, StatusCode::UNPROCESSABLE_ENTITY);
    assert_eq!(left().await["uses_left"], 2);
    assert_eq!(enrol("app/a", "").await.status, StatusCode::CREATED);
    assert_eq!(left().await["uses_left"], 1);
    let last = enrol("app/b", "last").await;
    assert_eq!(last.status, StatusCode::CREATED);
    // The repeated request with the same idempotency key is the same use.
    let again = enrol("app/b", "last").await;
    assert_eq!((again.status, again.text()), (StatusCode::CREATED, last.text()));
    assert_eq!(left().await["uses_left"], 0);
    for key in ["", "another"] {
        let refused = enrol("app/c", key).await;
        assert_eq!((refused.status, refused.text().as_str()), (StatusCode::UNAUTHORIZED, ""));
        let records = server.audit_records();
        let record = records.iter().rfind(|record| record["msgid"] == "host-factory").unwrap();
        let message = record["message"].as_str().unwrap();
        assert!(message.ends_with("the host factory token has no uses left"), "{message}");
    }
    // Tokens without a limit show no number.
    let free = server.send_as("demo/admin", &Method::POST, TOKENS, "").await.json();
    assert_eq!(free[0].get("uses_left"), None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn disabled_host_factory_routes_get_404() {
    let server = TestServer::with_settings(|settings| settings.host_factories_enabled = false);
    server.load_policy("demo", POLICY).await;
    let reply = server.send_as("demo/admin", &Method::POST, TOKENS, "").await;
    assert_eq!((reply.status, reply.text().as_str()), (StatusCode::NOT_FOUND, ""));
    let reply = server.send(&Method::POST, "/host_factories/hosts?id=x", &[], "").await;
    assert_eq!(reply.status, StatusCode::NOT_FOUND);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn host_factory_tokens_and_api_keys_are_not_in_the_audit_log() {
    let server = TestServer::new();
    server.load_policy("demo", POLICY).await;
    let secret = token(&server, "").await;
    let bearer = header(&secret);
    let headers = [("authorization", bearer.as_str())];
    let uri = "/host_factories/hosts?id=app/a";
    let reply = server.send(&Method::POST, uri, &headers, "").await;
    let key = reply.json()["api_key"].as_str().unwrap().to_owned();
    let uri = format!("/host_factory_tokens/{secret}");
    server.send(&Method::DELETE, &uri, &[], "").await;
    server.send_as("demo/admin", &Method::DELETE, &uri, "").await;
    server.send_as("demo/admin", &Method::DELETE, &uri, "").await;
    let records = server.audit_records();
    let of_factories =
        records.iter().filter(|record| record["msgid"] == "host-factory").collect::<Vec<_>>();
    assert_eq!(of_factories.len(), 4, "{of_factories:?}");
    let text = format!("{records:?}");
    assert!(!text.contains(&secret) && !text.contains(&key));
}

#[tokio::test]
async fn host_gets_only_the_privileged_annotations_that_its_factory_allows() {
    let server = TestServer::new();
    server.load_policy("demo", POLICY).await;
    let plain = token(&server, "").await;
    let enroll = async |id: &str, name: &str| {
        let uri = format!("/host_factories/hosts?id=app/{id}&annotations%5B{name}%5D=x");
        server.send(&Method::POST, &uri, &[("authorization", &header(&plain))], "").await
    };
    let container = "kubernetes/authentication-container-name";
    for name in [
        "ca/names",
        "authn-jwt/ci/sub",
        "authn-k8s/namespace",
        container,
        "vault/token-period",
        "vault/role-id",
        "vault/auth-path",
    ] {
        let reply = enroll("a", name).await;
        assert_eq!(reply.json()["error"]["code"], "argument_error", "{name}");
        assert!(reply.text().contains(name), "{}", reply.text());
    }
    assert_eq!(enroll("a", "rack").await.status, 201);
    assert_eq!(enroll("with-key", "authn/api-key").await.status, 201);
    let again = enroll("a", "ca/names").await;
    assert_eq!(again.json()["annotations"], serde_json::json!([{"name": "rack", "value": "x"}]));

    // The log checks it too, because a node may have missed a change of the factory.
    let host: Id = "demo:host:app/b".parse().unwrap();
    let key = seal_api_key(&server.cipher.load_full().unwrap(), &host, "key").unwrap();
    let annotations = vec![("ca/names".to_owned(), "x".to_owned())];
    let command =
        Command::EnrolHost { token: api_key_digest(plain.as_bytes()), host, key, annotations };
    let factory = Actor::Role("demo:host_factory:app/hf".parse().unwrap());
    let reply =
        outcome::codec::decode(&server.consensus.commit(server.envelope(factory, command)).reply);
    assert!(
        matches!(reply, Ok(Err(Rejection::Invalid(reason))) if reason.is("privileged_annotation"))
    );

    let list = "annotations: {host-factory/allowed-annotations: 'authn-jwt/ci/*, ca/names, vault/role-id'}, layers:";
    let update = POLICY.replace("layers:", list);
    let updated =
        server.send_as("demo/admin", &Method::PATCH, "/policies/demo/policy/root", update);
    assert_eq!(updated.await.status, 201);
    for (id, name, status) in [
        ("b", "authn-jwt/ci/sub", 201),
        ("c", "ca/names", 201),
        ("d", "authn-jwt/cd/sub", 422),
        ("d", "ca/names2", 422),
        ("d", "vault/token-period", 422),
        ("e", "vault/role-id", 201),
    ] {
        assert_eq!(enroll(id, name).await.status, status, "{name}");
    }
}

#[tokio::test]
async fn allowed_annotation_needs_a_valid_value() {
    let server = TestServer::new();
    let list = "annotations: {host-factory/allowed-annotations: 'vault/*'}, layers:";
    server.load_policy("demo", &POLICY.replace("layers:", list)).await;
    let token = header(&token(&server, "").await);
    let enroll = async |period: &str| {
        let uri =
            format!("/host_factories/hosts?id=app/a&annotations%5Bvault/token-period%5D={period}");
        server.send(&Method::POST, &uri, &[("authorization", token.as_str())], "").await
    };
    let refused = enroll("junk").await;
    assert_eq!(refused.status, 422);
    assert_eq!(refused.json()["error"]["code"], "argument_error");
    assert!(refused.text().contains("a number of seconds"), "{}", refused.text());
    assert_eq!(enroll("60").await.status, 201);
}
