//! Reads and writes while the node is a follower, has no leader, or has an old state.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use conclave_api_core::ports::RaftRole;
use conclave_domain::model::command::{Actor, Command};
use http::{Method, StatusCode};

use crate::harness::TestServer;

const POLICY: &str = "- !variable x\n- !group g\n- !user bob\n";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stale_policy_plan_is_retried_and_finally_gets_409() {
    let server = TestServer::with_settings(|settings| settings.policy_wait_max = Duration::ZERO);
    server.load_policy("demo", POLICY).await;
    let move_on = |n: u32| {
        let role = "demo:group:g".parse().unwrap();
        let member = "demo:user:bob".parse().unwrap();
        let command = if n.is_multiple_of(2) {
            Command::AddMember { role, member }
        } else {
            Command::RemoveMember { role, member }
        };
        server.envelope(Actor::Node, command)
    };
    server.consensus.commit_first.lock().unwrap().push(move_on(0));
    let uri = "/policies/demo/policy/root";
    let grant = "- !grant { role: !group g, member: !user bob }\n";
    let reply = server.send_as("demo/admin", &Method::POST, uri, grant).await;
    assert_eq!(reply.status, StatusCode::CREATED, "{}", reply.text());
    assert_eq!(reply.json()["version"], 2);

    // Taken from the end: additions and removals alternate, and each changes the grant.
    server.consensus.commit_first.lock().unwrap().extend((0..20).map(move_on));
    let reply = server.send_as("demo/admin", &Method::POST, uri, "- !variable z\n").await;
    assert_eq!(reply.status, StatusCode::CREATED, "{}", reply.text());
    assert_eq!(server.consensus.commit_first.lock().unwrap().len(), 19, "one attempt");

    let revocation = "- !revoke { role: !group g, member: !user bob }\n";
    let reply = server.send_as("demo/admin", &Method::PATCH, uri, revocation).await;
    assert_eq!(reply.status, StatusCode::CONFLICT, "{}", reply.text());
    assert_eq!(reply.json()["error"]["code"], "policy_conflict");
    let wait: u32 = reply.header("retry-after").parse().unwrap();
    assert!((1..=8).contains(&wait));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_leader_writes_and_consistent_reads_get_503() {
    let server = TestServer::new();
    server.load_policy("demo", POLICY).await;
    let token = server.auth_header("demo/admin").await;
    let headers = [("authorization", token.as_str())];
    server.consensus.leaderless_proposals.store(u32::MAX, Ordering::SeqCst);
    let uri = "/secrets/demo/variable/x";
    let reply = server.send(&Method::POST, uri, &headers, "one").await;
    assert_eq!(reply.status, StatusCode::SERVICE_UNAVAILABLE);
    assert_eq!(reply.header("retry-after"), "1");
    *server.consensus.read_barrier_fails.lock().unwrap() = true;
    let reply = server.send(&Method::GET, "/whoami", &headers, "").await;
    assert_eq!(reply.status, StatusCode::SERVICE_UNAVAILABLE);
    let local = [headers[0], ("x-conclave-consistency", "local")];
    let reply = server.send(&Method::GET, "/whoami", &local, "").await;
    assert_eq!(reply.status, StatusCode::OK);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_serves_reads_refuses_writes_and_reports_its_staleness() {
    let server = TestServer::new();
    server.load_policy("demo", POLICY).await;
    let token = server.auth_header("demo/admin").await;
    let headers = [("authorization", token.as_str())];
    *server.consensus.role.lock().unwrap() = RaftRole::Follower;
    *server.consensus.age.lock().unwrap() = Some(std::time::Duration::from_secs(1));
    let reply = server.send(&Method::POST, "/secrets/demo/variable/x", &headers, "one").await;
    assert_eq!(reply.status, StatusCode::METHOD_NOT_ALLOWED);
    assert_eq!(
        reply.text(),
        r#"{"error":{"code":405,"message":"Write operations are not allowed"}}"#
    );
    assert_eq!(reply.header("x-conclave-leader"), "https://leader.example");
    let reply = server.send(&Method::GET, "/whoami", &headers, "").await;
    assert_eq!(reply.status, StatusCode::OK);
    assert_eq!(server.send(&Method::GET, "/health", &[], "").await.status, StatusCode::OK);

    *server.consensus.age.lock().unwrap() = Some(std::time::Duration::from_mins(1));
    let reply = server.send(&Method::GET, "/health", &[], "").await;
    assert_eq!((reply.status, &reply.json()["degraded"]), (StatusCode::OK, &true.into()));

    *server.consensus.age.lock().unwrap() = Some(std::time::Duration::from_hours(1));
    let key = server.api_key("demo/admin");
    let reply = server.send(&Method::POST, "/authn/demo/admin/authenticate", &[], key).await;
    assert_eq!(reply.status, StatusCode::SERVICE_UNAVAILABLE);
    let reply = server.send(&Method::GET, "/health", &[], "").await;
    assert_eq!(reply.status, StatusCode::BAD_GATEWAY);
    assert_eq!(reply.json()["alive"], true);
    let reply = server.send(&Method::GET, "/health/live", &[], "").await;
    assert_eq!(reply.status, StatusCode::OK);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn read_waits_for_the_requested_index_and_then_gets_503() {
    let server = TestServer::new();
    let token = server.auth_header("demo/admin").await;
    let headers = |index: &'static str| {
        [("authorization", token.clone()), ("x-conclave-index", index.into())]
    };
    for (index, status) in [("1", StatusCode::OK), ("999", StatusCode::SERVICE_UNAVAILABLE)] {
        let headers = headers(index);
        let headers: Vec<_> = headers.iter().map(|(name, value)| (*name, value.as_str())).collect();
        let reply = server.send(&Method::GET, "/whoami", &headers, "").await;
        assert_eq!(reply.status, status);
        assert_eq!(reply.header("x-conclave-index"), server.state.applied_index().to_string());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partitioned_voter_refuses_logins_once_its_state_is_stale() {
    let server = TestServer::new();
    let key = server.api_key("demo/admin");
    let local = [("x-conclave-consistency", "local")];
    let uri = "/authn/demo/admin/authenticate";
    *server.consensus.read_barrier_fails.lock().unwrap() = true;
    for (age, status) in [(1, StatusCode::OK), (3600, StatusCode::SERVICE_UNAVAILABLE)] {
        *server.consensus.age.lock().unwrap() = Some(std::time::Duration::from_secs(age));
        let reply = server.send(&Method::POST, uri, &local, key.clone()).await;
        assert_eq!(reply.status, status, "age {age}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_refuses_reads_until_it_has_heard_from_a_leader() {
    let server = Arc::new(TestServer::new());
    server.load_policy("demo", POLICY).await;
    let token = server.auth_header("demo/admin").await;
    *server.consensus.role.lock().unwrap() = RaftRole::Follower;
    *server.consensus.age.lock().unwrap() = None;
    let headers = [("authorization", token.as_str())];
    let reply = server.send(&Method::GET, "/whoami", &headers, "").await;
    assert_eq!(reply.status, StatusCode::SERVICE_UNAVAILABLE);
    let reason = reply.header("x-conclave-reason");
    assert!(reason.contains("has had no contact with a leader"), "{reason}");

    // A read that arrives just before the first contact with a leader waits for it.
    let waiting = Arc::clone(&server);
    let reading = tokio::spawn(async move {
        let headers = [("authorization", token.as_str())];
        waiting.send(&Method::GET, "/whoami", &headers, "").await.status
    });
    tokio::task::yield_now().await;
    *server.consensus.age.lock().unwrap() = Some(std::time::Duration::from_mins(10));
    assert_eq!(reading.await.unwrap(), StatusCode::OK);
}

#[tokio::test]
async fn isolated_follower_honors_tokens_for_one_lifetime_beyond_its_staleness_limit() {
    let seconds = std::time::Duration::from_secs;
    for (limit, age, status) in [(60, 660, 200), (60, 661, 503), (u64::MAX, u64::MAX, 200)] {
        let server = TestServer::with_settings(|settings| {
            settings.staleness_max = seconds(limit);
            settings.host_token_seconds = 600;
        });
        let token = server.auth_header("demo/admin").await;
        server.become_follower_without_leader();
        *server.consensus.age.lock().unwrap() = Some(seconds(age));
        let reply = server.send(&Method::GET, "/whoami", &[("authorization", &token)], "").await;
        assert_eq!(reply.status, status, "limit {limit}, age {age}");
    }
}
