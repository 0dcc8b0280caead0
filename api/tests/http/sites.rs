//! A node that is passive or fenced, or whose writes are suspended.

use std::sync::atomic::Ordering;
use std::time::Duration;

use conclave_api::router::ROUTES;
use conclave_api_core::leaderless::Leaderless;
use conclave_api_core::outage::Outage;
use conclave_api_core::ports::RaftRole;
use conclave_api_core::request::route_info::Access;
use conclave_api_core::settings::ConnectSettings;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::site::SiteCommand;
use conclave_domain::types::id::AccountName;
use http::Method;
use serde_json::json;

use crate::harness::{Reply, TestServer};
use crate::requests::request_of;

const ADMIN: &str = "demo/admin";
const SECRET: &str = "/secrets/demo/variable/a";
const REASON: &str = "x-conclave-reason";

async fn start() -> TestServer {
    let server = TestServer::with_settings(|settings| {
        settings.request_time_max = Duration::from_mins(1);
        settings.vault_account = AccountName::new("demo").ok();
        let (account, datacenter) = (AccountName::new("demo").unwrap(), "dc1".to_owned());
        settings.seed_accounts = vec![account.clone()];
        settings.connect = Some(ConnectSettings { account, datacenter, allows_by_default: false });
        settings.dynamic_secrets_enabled = true;
        settings.health_ok_for.follower = false;
        settings.health_ok_for.standby = false;
    });
    server.load_policy("demo", "- !variable a").await;
    server.set_variable("a", "kept").await;
    server
}

async fn get(server: &TestServer, path: &str) -> Reply {
    server.send(&Method::GET, path, &[], "").await
}

/// Logs in and reads the secret.
async fn read(server: &TestServer) -> String {
    server.send_as(ADMIN, &Method::GET, SECRET, "").await.text()
}

/// The response to a write that was waiting for a leader during the change.
async fn write_across(server: &TestServer, change: impl FnOnce()) -> Reply {
    let refusals = &server.consensus.leaderless_proposals;
    refusals.store(u32::MAX, Ordering::SeqCst);
    let changing = async {
        while refusals.load(Ordering::SeqCst) == u32::MAX {
            tokio::task::yield_now().await;
        }
        change();
        refusals.store(0, Ordering::SeqCst);
    };
    tokio::join!(server.send_as(ADMIN, &Method::POST, SECRET, "late"), changing).0
}

#[tokio::test]
async fn passive_voter_forwards_writes_and_serves_without_a_leader_until_it_is_stale() {
    let server = start().await;
    let demote = || *server.consensus.role.lock().unwrap() = RaftRole::Passive;
    assert_eq!(write_across(&server, demote).await.status, 201);
    server.set_variable("a", "forwarded").await;

    *server.consensus.read_barrier_fails.lock().unwrap() = true;
    *server.consensus.age.lock().unwrap() = Some(Duration::from_mins(1));
    assert_eq!(server.send_as(ADMIN, &Method::POST, SECRET, "refused").await.status, 503);
    assert_eq!(read(&server).await, "forwarded");
    let health = get(&server, "/health").await.json();
    assert_eq!(
        json!([health["role"], health["ok"], health["degraded"]]),
        json!(["passive", true, true])
    );

    let mut settings = conclave_api::Settings::clone(&server.app.settings());
    settings.health_ok_for.passive = false;
    server.app.change_settings(settings).unwrap();
    assert_eq!(get(&server, "/health").await.status, 502);
    assert_eq!(get(&server, "/health/ready").await.status, 200);

    *server.consensus.age.lock().unwrap() = Some(Duration::from_hours(1));
    let login =
        server.send(&Method::POST, "/authn/demo/admin/authenticate", &[], server.api_key(ADMIN));
    assert_eq!(login.await.status, 503);
    assert_eq!(get(&server, "/health/ready").await.status, 503);
}

#[tokio::test]
async fn leaderless_site_refuses_every_write_without_waiting_and_says_why() {
    let server = start().await;
    server.propose(Actor::Node, Command::Sites(SiteCommand::Name("a".into())));
    let token = server.auth_header(ADMIN).await;
    let headers = [("authorization", token.as_str()), ("x-vault-token", "any")];
    let is_leaderless_operation = |pattern| {
        let mut specs = conclave_operations::TABLE.iter().map(|entry| &entry.spec);
        specs.any(|spec| spec.works_without_leader && spec.route.unwrap().path == pattern)
    };
    // ACME and the console refuse a request without their own credentials before it needs a leader.
    let routes = ROUTES.iter().filter(|route| {
        (route.access == Access::Write || route.message_id == "lease")
            && !["acme", "console"].contains(&route.protocol_name())
            && !is_leaderless_operation(route.pattern)
    });
    *server.consensus.read_barrier_fails.lock().unwrap() = true;
    *server.consensus.age.lock().unwrap() = Some(Duration::from_secs(11));
    for (role, leaderless) in [
        (RaftRole::Passive, Leaderless::PassiveSite),
        (RaftRole::Candidate, Leaderless::ActiveSite),
    ] {
        *server.consensus.role.lock().unwrap() = role;
        let mut wrong = Vec::new();
        for route in routes.clone() {
            let reply = server.send(&route.method, request_of(route.name).0, &headers, "").await;
            let is_final = reply.status == 503 && !reply.headers.contains_key("retry-after");
            if !is_final || !reply.text().contains(leaderless.reason()) {
                wrong.push(format!("{}: {} {}", route.name, reply.status, reply.text()));
            }
        }
        assert!(wrong.is_empty(), "{wrong:#?}");
        assert_eq!(get(&server, "/health").await.json()["writes"]["message"], leaderless.reason());
    }
}

#[tokio::test]
async fn restarted_voter_stops_waiting_when_no_leader_contacts_it() {
    let server = start().await;
    server.propose(Actor::Node, Command::Sites(SiteCommand::Name("a".into())));
    let reply = write_across(&server, || {
        *server.consensus.role.lock().unwrap() = RaftRole::Candidate;
        *server.consensus.age.lock().unwrap() = None;
        *server.consensus.leader_silence.lock().unwrap() = Duration::from_secs(11);
    });
    assert_eq!(reply.await.json()["error"]["message"], Leaderless::ActiveSite.reason());
}

#[tokio::test]
async fn write_stops_waiting_when_its_site_turns_out_to_be_leaderless() {
    let server = start().await;
    let reply = write_across(&server, || {
        *server.consensus.role.lock().unwrap() = RaftRole::Passive;
        *server.consensus.age.lock().unwrap() = Some(Duration::from_secs(11));
    });
    assert_eq!(reply.await.json()["error"]["message"], Leaderless::PassiveSite.reason());
    assert_eq!(read(&server).await, "kept");
}

#[tokio::test]
async fn node_that_is_out_of_service_serves_only_its_status_until_it_recovers() {
    let server = start().await;
    let token = server.auth_header(ADMIN).await;
    let headers = [
        ("authorization", token.as_str()),
        ("x-conclave-consistency", "local"),
        ("x-vault-token", "any"),
    ];
    for outage in [Outage::Checking, Outage::Fenced, Outage::Retired, Outage::Removed] {
        server.set_outage(Some(outage));
        for route in ROUTES.iter().filter(|route| !route.is_status()) {
            let reply = server.send(&route.method, request_of(route.name).0, &headers, "").await;
            assert_eq!(
                (reply.status.as_u16(), reply.header(REASON)),
                (503, outage.reason()),
                "{}",
                route.name
            );
        }
        let local = server.app.issue_local_token(br#"{"account":"demo","sub":"admin"}"#).await;
        assert!(local.unwrap_err().to_string().contains(outage.reason()));
        assert_eq!(get(&server, "/health/ready").await.json()["reason"], outage.reason());
        for (path, status) in [
            ("/health", 502),
            ("/health/leader", 503),
            ("/health/live", 200),
            ("/authenticators", 503),
        ] {
            assert_eq!(get(&server, path).await.status, status, "{path}");
        }
    }
    server.set_outage(None);
    assert_eq!(read(&server).await, "kept");
}

#[tokio::test]
async fn pending_write_is_not_carried_into_the_next_timeline() {
    let server = start().await;
    let promoted = server.promoted_copy();
    let reply = write_across(&server, || server.set_outage(Some(Outage::Fenced))).await;
    assert_eq!(reply.header(REASON), Outage::Fenced.reason());
    server.set_outage(None);
    assert_eq!(write_across(&server, || server.install_snapshot_of(&promoted)).await.status, 503);
    assert_eq!(read(&server).await, "kept");
}

#[tokio::test]
async fn token_of_a_lost_role_and_tag_of_a_lost_version_are_not_honored() {
    let server = start().await;
    let promoted = server.promoted_copy();
    promoted.set_variable("a", "new").await;
    server.clock.advance(Duration::from_secs(1));
    server.set_variable("a", "lost").await;
    server.load_policy("demo", "- !user lost").await;
    let (admin, lost) = (server.auth_header(ADMIN).await, server.auth_header("demo/lost").await);
    let fetch = async |token: &str, tag: &str| {
        let headers = [("authorization", token), ("if-none-match", tag)];
        server.send(&Method::GET, "/secrets?variable_ids=demo:variable:a", &headers, "").await
    };
    let before = fetch(&admin, "").await;
    server
        .load_policy(
            "demo",
            "- !permit {role: !user lost, privilege: execute, resource: !variable a}",
        )
        .await;
    assert_eq!(fetch(&lost, "").await.status, 200);

    server.install_snapshot_of(&promoted);
    assert_eq!(fetch(&admin, before.header("etag")).await.json()["demo:variable:a"], "new");
    assert!(fetch(&lost, "").await.status.is_client_error());
}

#[tokio::test]
async fn suspended_write_is_refused_without_retries_while_reads_and_logins_continue() {
    let server = start().await;
    *server.consensus.are_writes_suspended.lock().unwrap() = true;
    let write = server.send_as(ADMIN, &Method::POST, SECRET, "refused");
    let reply = tokio::time::timeout(Duration::from_secs(30), write).await.unwrap();
    assert_eq!(reply.status, 503);
    assert!(reply.header(REASON).starts_with("writes are suspended"));
    assert_eq!(reply.json()["error"]["message"], reply.header(REASON));
    assert_eq!(read(&server).await, "kept");
    let health = get(&server, "/health").await.json();
    assert_eq!(json!([health["ok"], health["writes"]["ok"]]), json!([true, false]));
    assert_eq!(health["degraded"], true);
}
