//! Reads and writes while the node is a follower, has no leader, or has an old state.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use conclave_api_core::ports::RaftRole;
use conclave_api_core::request::route_info::V2_MEDIA_TYPE;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::event::Event;
use conclave_domain::types::id::Id;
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
async fn changes_in_a_branch_do_not_hold_up_its_removal_and_are_audited_and_undone_with_it() {
    let (root, branch) = ("/policies/demo/policy/root", "/policies/demo/policy/team");
    let id = |text: &str| format!("demo:{text}").parse::<Id>().unwrap();
    for (method, uri, text) in [
        (Method::PATCH, root, "- !delete {record: !user bob}"),
        (Method::PUT, root, "- !variable x"),
        (Method::PUT, branch, "- !variable x"),
        (Method::DELETE, "/branches/demo/team", ""),
    ] {
        let server = TestServer::new();
        server.load_policy("demo", "[!user bob, !policy {id: team, owner: !user bob}]").await;
        server.succeed_as("bob", Method::POST, branch, "- !policy app").await;
        server.succeed_as("bob", Method::POST, &format!("{branch}%2Fapp"), "- !variable old").await;
        let (team, late, old) =
            (id("policy:team"), id("variable:team/late"), id("variable:team/app/old"));
        let account = team.account().clone();
        let based_on = server.state.read(|view| view.state.revision(&account)).into();
        let changes = vec![
            Event::ResourceAdded {
                resource: late.clone(),
                owner: team.clone(),
                policy: Some(team),
            },
            Event::ResourceRemoved { resource: old.clone() },
        ];
        let other =
            Command::ChangeAccount { account, required_privileges: Vec::new(), changes, based_on };
        server.consensus.commit_first.lock().unwrap().push(server.envelope(Actor::Node, other));

        let token = server.auth_header("demo/admin").await;
        let (entry, spooled) = (server.state.applied_index() + 2, server.spooled().len());
        let headers = [("authorization", token.as_str()), ("accept", V2_MEDIA_TYPE)];
        let reply = server.send(&method, uri, &headers, text).await;
        assert!(reply.status.is_success(), "{method} {uri}: {}", reply.text());
        assert_eq!(server.state.applied_index(), entry, "{method} {uri} needs one attempt");
        let exists = |id: &Id| server.state.read(|view| view.state.resource(id).is_some());
        assert!(!exists(&late), "{method} {uri}");
        if method != Method::DELETE {
            let records = format!("{:?}", server.audit_records_after(spooled));
            assert_eq!([&late, &old].map(|id| records.contains(&id.to_text())), [true, false]);
        }
        server.succeed_as("admin", Method::POST, &format!("/undo/demo/{entry}"), "").await;
        assert_eq!([&late, &old].map(exists), [true, false], "{method} {uri}");
    }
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
