//! The routes with which an edge calls a member: its seed, its key, and its audit records.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use conclave_api::EdgeExposure;
use conclave_api_core::capacity::Lane;
use conclave_api_core::credentials::api_keys::seal_api_key;
use conclave_api_core::edge::wire::{Frame, Inventory};
use conclave_api_core::edge_hub::port::{ClusterFacts, EdgePort};
use conclave_api_types::edge::{EdgeCertificate, EdgeStatus};
use conclave_domain::model::audit::{AuditRecord, AuditTexts, FIRST_EDGE_SOURCE, gap_text};
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::edge::EdgeCommand;
use conclave_domain::model::records::Digest;
use conclave_domain::state::State;
use conclave_domain::types::digest::{hex, sha256};
use conclave_domain::types::id::{AccountName, RoleId};
use conclave_domain::types::time::Timestamp;
use conclave_operations::edge::RevokedEdge;
use http::{Method, Request};
use http_body_util::BodyExt;
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::events::occupy;
use crate::harness::{NOW, Reply, TestServer, basic_header};

const SEED: &str = "the-token-of-the-seed";
const KEY: &str = "the-key-of-the-branch";
const IN_AN_HOUR: Timestamp = Timestamp((NOW + 3600) * 1000);
const PATIENCE: Duration = Duration::from_secs(30);
const POLICY: &str = "
- !host branch
- !variable x
- !permit {role: !host branch, privilege: execute, resource: !variable x}
";
/// The statuses of `join`, `certificate`, `sync` and `reports`.
const SERVED: [u16; 4] = [401, 200, 205, 200];
const REFUSED: [u16; 4] = [401; 4];

struct FakeNode;

impl EdgePort for FakeNode {
    fn facts(&self, _: &State) -> ClusterFacts {
        ClusterFacts::default()
    }

    fn certify(&self, names: &[String]) -> Result<(EdgeCertificate, Timestamp), String> {
        let (chain, key) = (names.concat(), String::new().into());
        Ok((EdgeCertificate { chain, key, roots: String::new() }, IN_AN_HOUR))
    }
}

fn host(name: &str) -> RoleId {
    format!("demo:host:{name}").parse().unwrap()
}

fn invite(server: &TestServer, name: &str, seed: &str) {
    let host = host(name);
    let add = EdgeCommand::Add {
        names: vec![format!("{name}.example")],
        token: Digest(sha256(seed.as_bytes())),
        expires_at: IN_AN_HOUR,
        api_key: seal_api_key(&server.cipher.load_full().unwrap(), &host, "unused").unwrap(),
        replaces: true,
    };
    server.propose(Actor::Node, Command::Edge(host, add));
}

fn revoke(server: &TestServer) {
    server.propose(Actor::Node, Command::Edge(host("branch"), EdgeCommand::Revoke));
}

async fn with_invited_edge() -> TestServer {
    let server = TestServer::with_settings(|settings| {
        "n1".clone_into(&mut settings.node_name);
        settings.vault_account = AccountName::new("demo").ok();
    });
    server.app.set_edge_port(Arc::new(FakeNode));
    server.load_policy("demo", POLICY).await;
    server.set_variable("x", "canary-4711").await;
    invite(&server, "branch", SEED);
    server
}

async fn with_joined_edge() -> TestServer {
    let server = with_invited_edge().await;
    assert_eq!(join(&server, "demo/branch", SEED, KEY).await, 204);
    server
}

async fn post(server: &TestServer, path: &str, key: &str, body: impl Into<Body>) -> Reply {
    let (uri, header) = (format!("/edge/{path}"), format!("Bearer {key}"));
    server.send(&Method::POST, &uri, &[("authorization", &header)], body).await
}

async fn join(server: &TestServer, edge: &str, seed: &str, key: &str) -> u16 {
    let body = json!({ "key_digest": hex(&sha256(key.as_bytes())) }).to_string();
    post(server, &format!("{edge}/join"), seed, body).await.status.as_u16()
}

/// Tries a credential on all four routes.
async fn statuses(server: &TestServer, edge: &str, key: &str) -> [u16; 4] {
    let status = async |route: &str, body: Vec<u8>| {
        post(server, &format!("{edge}/{route}"), key, body).await.status.as_u16()
    };
    let report = json!({ "status": EdgeStatus::default() }).to_string();
    [
        join(server, edge, key, "another-key").await,
        status("certificate", Vec::new()).await,
        status("sync", Inventory::Summary([0; 32]).encode()).await,
        status("reports", report.into_bytes()).await,
    ]
}

async fn open_stream(server: &TestServer) -> Body {
    let request = Request::post("/edge/demo/branch/sync")
        .header("authorization", format!("Bearer {KEY}"))
        .body(Body::from(Inventory::Rows([].into()).encode()));
    let response = server.send_unchecked(request.unwrap()).await;
    assert_eq!(response.status(), 200);
    response.into_body()
}

/// The first frame of the next delivery.
async fn next_frame(stream: &mut Body) -> Frame {
    let delivery = timeout(PATIENCE, stream.frame()).await.unwrap().unwrap().unwrap();
    Frame::decode(delivery.data_ref().unwrap()).unwrap().unwrap().0
}

fn record() -> Value {
    json!({
        "at": "2023-11-14T22:13:20.000Z", "request_id": "r", "priority": 86, "msgid": "fetch",
        "operation": "fetch", "result": "success", "user": "demo:host:app",
        "subject": {"resource": "demo:variable:x"}, "client_ip": "::1", "message": "m",
    })
}

/// Returns the number of the edge's last record in the chain.
async fn report(server: &TestServer, key: &str, first: u64, records: &[Value]) -> u64 {
    let records: Vec<_> = records.iter().map(Value::to_string).collect();
    let records = BASE64_STANDARD.encode(AuditTexts::compressed(&records).as_bytes());
    let body = json!({ "status": EdgeStatus::default(), "first": first, "records": records });
    let reply = post(server, "demo/branch/reports", key, body.to_string()).await;
    assert_eq!(reply.status, 200, "{}", reply.text());
    reply.json()["last"].as_u64().unwrap()
}

fn chain(server: &TestServer) -> Vec<AuditRecord> {
    let records = server.state.read(|view| view.audit_chain().records(1, 100, usize::MAX));
    records.unwrap().into_iter().map(|(_, record)| record).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn key_works_only_for_its_own_host() {
    let server = with_joined_edge().await;
    invite(&server, "shop", "the-seed-of-the-shop");
    assert_eq!(join(&server, "demo/shop", "the-seed-of-the-shop", "its-key").await, 204);
    assert_eq!(statuses(&server, "demo/branch", KEY).await, SERVED);
    for edge in ["demo/shop", "demo/missing", "other/branch"] {
        assert_eq!(statuses(&server, edge, KEY).await, REFUSED, "{edge}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn key_is_neither_an_api_key_nor_a_token() {
    let server = with_joined_edge().await;
    let login = server.send(&Method::POST, "/authn/demo/host%2Fbranch/authenticate", &[], KEY);
    assert_eq!(login.await.status, 401);
    let body = json!({ "role_id": "host/branch", "secret_id": KEY }).to_string();
    assert_eq!(server.send(&Method::POST, "/v1/auth/approle/login", &[], body).await.status, 400);
    for (uri, name, value, status) in [
        ("/authn/demo/login", "authorization", basic_header("host/branch", KEY), 401),
        ("/secrets/demo/variable/x", "authorization", format!("Bearer {KEY}"), 401),
        ("/secrets/demo/variable/x", "authorization", format!("Token token=\"{KEY}\""), 401),
        ("/v1/auth/token/lookup-self", "x-vault-token", KEY.to_owned(), 403),
    ] {
        let reply = server.send(&Method::GET, uri, &[(name, &value)], "").await;
        assert_eq!(reply.status, status, "{uri} {value}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn other_credentials_of_the_host_are_refused_and_recorded() {
    let server = with_joined_edge().await;
    let header = server.auth_header("demo/host/branch").await;
    let api_key = server.api_key("demo/host/branch");
    for key in [api_key.as_str(), header.split('"').nth(1).unwrap()] {
        let before = server.spooled().len();
        assert_eq!(statuses(&server, "demo/branch", key).await, REFUSED);
        let records = server.audit_records_after(before);
        assert_eq!(records.len(), 4);
        assert!(records.iter().all(|record| record["result"] == "failure"), "{records:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn seed_works_once_and_only_to_join() {
    let server = with_invited_edge().await;
    assert_eq!(post(&server, "demo/branch/certificate", SEED, "").await.status, 401);
    assert_eq!(post(&server, "demo/branch/join", SEED, r#"{"key_digest":"x"}"#).await.status, 422);
    assert_eq!(join(&server, "demo/branch", SEED, KEY).await, 204);
    assert_eq!(statuses(&server, "demo/branch", SEED).await, REFUSED);
    assert_eq!(statuses(&server, "demo/branch", KEY).await, SERVED);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn seed_expires() {
    let server = with_invited_edge().await;
    server.clock.advance(Duration::from_hours(1));
    assert_eq!(join(&server, "demo/branch", SEED, KEY).await, 401);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stream_is_not_silent_while_it_waits_for_other_watchers() {
    let server = with_joined_edge().await;
    let mut stream = open_stream(&server).await;
    next_frame(&mut stream).await;
    let others = occupy(&server, Lane::Watchers);
    server.set_variable("x", "new").await;
    while !matches!(next_frame(&mut stream).await, Frame::Remove(rows) if rows.is_empty()) {}
    drop(others);
    while !matches!(next_frame(&mut stream).await, Frame::Add(_, Some(value)) if value.matches(b"new"))
    {
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revoked_edge_is_refused_and_its_stream_ends() {
    let server = with_joined_edge().await;
    let mut stream = open_stream(&server).await;
    next_frame(&mut stream).await;
    revoke(&server);
    timeout(PATIENCE, stream.collect()).await.unwrap().unwrap();
    assert_eq!(statuses(&server, "demo/branch", KEY).await, REFUSED);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn list_after_a_theft_has_only_what_was_sent_even_to_an_edge_that_was_removed() {
    let server = with_joined_edge().await;
    next_frame(&mut open_stream(&server).await).await;
    server.propose(Actor::Node, Command::Edge(host("branch"), EdgeCommand::Remove));
    server.clock.advance(Duration::from_mins(5));
    invite(&server, "branch", "a-new-seed");
    let unsent =
        "- !variable y\n- !permit {role: !host branch, privilege: execute, resource: !variable y}";
    server.update_root(unsent).await;
    server.set_variable("y", "never sent").await;
    revoke(&server);
    server.ship_audit_records();
    let mut report = RevokedEdge::default();
    let exposure = EdgeExposure::prepare(&server.app, true).await;
    assert_eq!(exposure.list(&server.app, &host("branch"), &mut report), Ok(true));
    assert_eq!((report.secrets, report.warnings), (vec!["demo:variable:x".to_owned()], vec![]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn key_follows_the_restrictions_of_its_host() {
    for change in [
        "- !host {id: branch, restricted_to: [10.1.0.0/16]}",
        "- !host {id: branch, restricted_to: [0.0.0.0/32]}",
        "- !delete {record: !host branch}",
    ] {
        let server = with_joined_edge().await;
        server.update_root(change).await;
        assert_eq!(statuses(&server, "demo/branch", KEY).await, REFUSED, "{change}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn key_does_not_pass_to_a_new_host_with_the_same_name() {
    let server = with_joined_edge().await;
    server.update_root("- !delete {record: !host branch}").await;
    server.clock.advance(Duration::from_millis(1));
    server.update_root(POLICY).await;
    assert_eq!(statuses(&server, "demo/branch", KEY).await, REFUSED);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_are_stored_as_reported_by_the_edge_whatever_they_claim() {
    let server = with_joined_edge().await;
    let mut claim = record();
    (claim["node"], claim["msgid"]) = (json!(1), json!("cluster"));
    claim["user"] = json!("other:user:admin");
    claim["subject"] =
        json!({"reported_by": "demo:host:shop", "received_by": "n2", "account": "other"});
    let mut change = record();
    (change["msgid"], change["operation"]) = (json!("fetch"), json!("move"));
    let gap = serde_json::from_str(&gap_text(1, 1, 9)).unwrap();
    let records = [record(), claim, change, gap, json!({"checkpoint": {"number": 1}})];
    assert_eq!(report(&server, KEY, 1, &records).await, 5);
    let mut results = Vec::new();
    for chained in chain(&server) {
        assert_eq!(chained.node, FIRST_EDGE_SOURCE);
        let record: Value = serde_json::from_str(&chained.text).unwrap();
        let marks = ["reported_by", "received_by", "account"].map(|name| &record["subject"][name]);
        assert_eq!(json!(marks), json!(["demo:host:branch", "n1", "demo"]), "{record}");
        assert!(["node", "gap", "checkpoint"].iter().all(|name| record[*name].is_null()));
        assert!(record["message"].as_str().unwrap().starts_with("[edge branch] "));
        results.push(json!([record["msgid"], record["user"]]));
    }
    let (app, anonymous) = ("demo:host:app", json!(["edge", null]));
    let expected = json!([["fetch", app], anonymous, ["edge", app], anonymous, anonymous]);
    assert_eq!(json!(results), expected);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn malformed_or_oversized_batch_is_refused() {
    let server = with_joined_edge().await;
    let too_many = AuditTexts::compressed(&vec!["{}"; 1025]);
    for records in ["!".to_owned(), "AAAA".to_owned(), BASE64_STANDARD.encode(too_many.as_bytes())]
    {
        let body = json!({ "status": EdgeStatus::default(), "first": 1, "records": records });
        assert_eq!(post(&server, "demo/branch/reports", KEY, body.to_string()).await.status, 400);
    }
    assert!(chain(&server).is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_record_enters_the_chain_once_and_in_order() {
    let server = with_joined_edge().await;
    let two = [record(), record()];
    // The batch is new, repeated, partly known, too far ahead, and next.
    for (first, last) in [(1, 2), (1, 2), (2, 2), (4, 2), (3, 4)] {
        assert_eq!(report(&server, KEY, first, &two).await, last, "from {first}");
    }
    // A new machine counts from 1 again, so it needs its own source.
    invite(&server, "branch", "a-new-seed");
    assert_eq!(join(&server, "demo/branch", "a-new-seed", "a-new-key").await, 204);
    assert_eq!(report(&server, "a-new-key", 1, &[record()]).await, 1);
    let origins: Vec<_> = chain(&server).iter().map(AuditRecord::origin).collect();
    let (old, new) = (FIRST_EDGE_SOURCE, FIRST_EDGE_SOURCE + 1);
    assert_eq!(origins, [(old, 1), (old, 2), (old, 3), (old, 4), (new, 1)]);
}
