//! What a role hands to the log, and when. The model test in `revocation` covers what needs no race.

use std::sync::atomic::Ordering;
use std::time::Duration;

use conclave_domain::model::command;
use conclave_domain::model::feature_level::{NEWEST, REVOCATION};
use conclave_domain::types::time::Clock;
use http::Method;

use crate::harness::TestServer;

const APP: &str = "demo/host/app";
const POLICY: &str =
    "[!host app, !variable x, !permit {role: !host app, privilege: update, resource: !variable x}]";
const SECRET: &str = "/secrets/demo/variable/x";

async fn start(level: u32) -> TestServer {
    let server = TestServer::at_level(level, |_| {});
    server.load_policy("demo", POLICY).await;
    server
}

async fn replace_host(server: &TestServer) {
    let (uri, delete) = ("/policies/demo/policy/root", "- !delete {record: !host app}");
    assert_eq!(server.send_as("demo/admin", &Method::PATCH, uri, delete).await.status, 201);
    server.load_policy("demo", POLICY).await;
}

async fn write(server: &TestServer, token: &str) -> u16 {
    server.send(&Method::POST, SECRET, &[("authorization", token)], "value").await.status.as_u16()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn log_refuses_the_write_of_a_predecessor_that_a_lagging_node_has_accepted() {
    let server = start(NEWEST).await;
    assert_eq!(write(&server, &server.auth_header(APP).await).await, 201);
    let proposal = command::codec::decode(&server.consensus.last_proposal.lock().unwrap()).unwrap();
    server.clock.advance(Duration::from_millis(1));
    replace_host(&server).await;
    let reply = server.consensus.commit(server.envelope(proposal.actor, proposal.body)).reply;
    let reply = conclave_domain::model::outcome::codec::decode(&reply).unwrap();
    assert_eq!(reply, Err(conclave_domain::model::outcome::Rejection::Unauthenticated));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn successor_gets_its_own_token_within_the_same_second_and_with_a_clock_behind() {
    let server = start(NEWEST).await;
    for (forwards, backwards) in [(1, 0), (0, 60_000)] {
        let old = server.auth_header(APP).await;
        server.clock.advance(Duration::from_millis(forwards));
        server.clock.set_back(Duration::from_millis(backwards));
        replace_host(&server).await;
        assert_eq!(write(&server, &old).await, 401);
        assert_eq!(write(&server, &server.auth_header(APP).await).await, 201);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn token_from_before_the_upgrade_works_until_its_role_is_replaced() {
    let server = start(REVOCATION - 1).await;
    let token = server.auth_header(APP).await;
    server.upgrade();
    assert_eq!(write(&server, &token).await, 201);
    server.clock.advance(Duration::from_secs(1));
    replace_host(&server).await;
    assert_eq!(write(&server, &token).await, 401);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn change_that_waits_for_a_leader_has_the_time_of_its_last_attempt() {
    let server = start(NEWEST).await;
    let token = server.auth_header(APP).await;
    let leaderless = &server.consensus.leaderless_proposals;
    leaderless.store(u32::MAX, Ordering::SeqCst);
    let election = async {
        while leaderless.load(Ordering::SeqCst) == u32::MAX {
            tokio::task::yield_now().await;
        }
        server.clock.advance(Duration::from_secs(4));
        leaderless.store(1, Ordering::SeqCst);
    };
    assert_eq!(tokio::join!(write(&server, &token), election).0, 201);
    let proposal = command::codec::decode(&server.consensus.last_proposal.lock().unwrap()).unwrap();
    assert_eq!(proposal.at, server.clock.now());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn token_from_the_second_of_a_rotation_cannot_create_an_acme_binding() {
    let server = start(NEWEST).await;
    let bind = async |token: &str| {
        let (uri, headers) = ("/acme/demo/bindings?host=app", [("authorization", token)]);
        server.send(&Method::POST, uri, &headers, "").await.status
    };
    let old = server.auth_header(APP).await;
    server.clock.advance(Duration::from_millis(1));
    let key =
        server.send_as("demo/admin", &Method::PUT, "/authn/demo/api_key?role=host:app", "").await;
    server.api_keys.lock().unwrap().insert(APP.to_owned(), key.text());
    assert_eq!(bind(&old).await, 401);
    assert_eq!(bind(&server.auth_header(APP).await).await, 201);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn load_that_cannot_disable_or_enable_a_role_says_so() {
    let server = start(NEWEST).await;
    server.load_policy("demo", "[!policy team, !host team/web]").await;
    let is_ignored = async |method, (policy, id), range| {
        let (uri, text) = (
            format!("/policies/demo/policy/{policy}"),
            format!("- !host {{id: {id}, restricted_to: {range}}}"),
        );
        server.send_as("demo/admin", &method, &uri, text).await.json().get("warnings").is_some()
    };
    let (app, open, nowhere) = (("root", "app"), "192.0.2.0/24", "0.0.0.0/32");
    assert!(is_ignored(Method::PATCH, ("team", "web"), nowhere).await);
    assert!(!is_ignored(Method::POST, app, open).await);
    assert!(is_ignored(Method::POST, app, nowhere).await);
    let token = server.auth_header(APP).await;
    assert!(!is_ignored(Method::PATCH, app, nowhere).await);
    assert!(is_ignored(Method::POST, app, open).await);
    assert_eq!(write(&server, &token).await, 401);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn role_of_another_account_can_undo_only_its_own_changes() {
    let server = start(NEWEST).await;
    let ask = async |method: Method, uri: &str, body: &'static str| {
        server.send_as("other/admin", &method, uri, body).await
    };
    assert_eq!(ask(Method::GET, "/undo/demo", "").await.status, 403);
    let permit = "- !permit {role: !user {account: other, id: admin}, privilege: update, resource: !policy root}";
    server.load_policy("demo", permit).await;
    assert_eq!(write(&server, &server.auth_header(APP).await).await, 201);
    replace_host(&server).await;
    let of_admin = server.state.applied_index();
    let deletion = "- !delete {record: !variable x}";
    assert_eq!(ask(Method::PATCH, "/policies/demo/policy/root", deletion).await.status, 201);
    let own = server.state.applied_index();

    let listed = ask(Method::GET, "/undo/demo?all=true", "").await.json()["entries"].take();
    assert_eq!((listed.as_array().unwrap().len(), listed[0]["index"].as_u64()), (1, Some(own)));
    for uri in [format!("/undo/demo/{of_admin}"), format!("/undo/other/{own}")] {
        assert_eq!(ask(Method::POST, &uri, "").await.status, 422, "{uri}");
    }
    assert_eq!(ask(Method::POST, &format!("/undo/demo/{own}"), "").await.status, 200);
    assert_eq!(server.send_as(APP, &Method::POST, SECRET, "next").await.status, 201);
    let old = server.send_as("demo/admin", &Method::GET, &format!("{SECRET}?version=1"), "").await;
    assert_eq!(old.text(), "value");
}
