//! Requests to a node that has just started, or that was cut off.

use std::time::Duration;

use conclave_api_core::credentials::signing_keys::new_signing_key;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::keys::KeyCommand;
use conclave_domain::types::id::RoleId;
use http::{Method, StatusCode};

use crate::harness::TestServer;

const POLICY: &str = "
- !variable x
- !group g
- !user bob
- !permit
  role: !group g
  privilege: update
  resource: !variable x
";
const URI: &str = "/secrets/demo/variable/x";

async fn start() -> (TestServer, String) {
    let server = TestServer::new();
    server.load_policy("demo", POLICY).await;
    let token = server.auth_header("demo/admin").await;
    (server, token)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_that_missed_a_key_rotation_rejects_a_write_with_an_old_token() {
    for age in [None, Some(Duration::from_secs(2))] {
        let (server, token) = start().await;
        let account = "demo:user:admin".parse::<RoleId>().unwrap().account().clone();
        let key = new_signing_key(&server.cipher.load_full().unwrap(), &account).unwrap();
        let rotation = Command::Keys(KeyCommand::RotateSigningKeys(vec![(account, key)]));
        let rotation = server.envelope(Actor::Node, rotation);
        server.consensus.commit_at_barrier.lock().unwrap().push(rotation);
        let headers = [("authorization", token.as_str())];
        let write = async || server.send(&Method::POST, URI, &headers, "one").await.status;
        assert_eq!(write().await, StatusCode::CREATED, "a node in sync takes no barrier");
        *server.consensus.age.lock().unwrap() = age;
        assert_eq!(write().await, StatusCode::UNAUTHORIZED, "{age:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restarted_node_serves_no_mesh_data_until_it_has_caught_up() {
    let (server, _) = start().await;
    let roots = async || server.send(&Method::GET, "/v1/connect/ca/roots", &[], "").await.status;
    let usual = roots().await;
    assert_ne!(usual, StatusCode::SERVICE_UNAVAILABLE);
    *server.consensus.read_barrier_fails.lock().unwrap() = true;
    assert_eq!(roots().await, usual);
    *server.consensus.age.lock().unwrap() = None;
    assert_eq!(roots().await, StatusCode::SERVICE_UNAVAILABLE);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn write_is_dropped_if_its_client_leaves_while_the_node_catches_up() {
    let (server, _) = start().await;
    let token = server.auth_header("demo/bob").await;
    let (role, member) = ("demo:group:g".parse().unwrap(), "demo:user:bob".parse().unwrap());
    let grant = server.envelope(Actor::Node, Command::AddMember { role, member });
    server.consensus.commit_at_barrier.lock().unwrap().push(grant);
    *server.consensus.read_barrier_fails.lock().unwrap() = true;
    let headers = [("authorization", token.as_str()), ("x-request-id", "gone")];
    let mut sent = Box::pin(server.send(&Method::POST, URI, &headers, "one"));
    assert!(futures::poll!(&mut sent).is_pending());
    drop(sent);
    *server.consensus.read_barrier_fails.lock().unwrap() = false;
    let recorded = async {
        while !server.audit_records().iter().any(|record| record["request_id"] == "gone") {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_mins(1), recorded).await.unwrap();
    let read = server.send_as("demo/admin", &Method::GET, URI, "").await;
    assert_eq!(read.status, StatusCode::NOT_FOUND);
}
