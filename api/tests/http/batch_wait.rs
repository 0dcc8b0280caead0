//! Conditional batch requests, and waiting for a new version.

use std::time::Duration;

use conclave_api_core::outage::Outage;
use conclave_api_core::ports::RaftRole;
use futures::future::{Either, select};
use http::Method;

use crate::harness::{Reply, TestServer};

const POLICY: &str = "
- !user ann
- &all [!variable a, !variable b, !variable other]
- !permit {role: !user ann, privilege: execute, resources: *all}
";

/// Returns the current tag too.
async fn start() -> (TestServer, String) {
    let server = TestServer::with_settings(|settings| {
        settings.waiting_per_client_max = 1;
        settings.request_time_max = Duration::from_mins(1);
    });
    server.load_policy("demo", POLICY).await;
    server.set_variable("a", "1").await;
    server.set_variable("b", "2").await;
    let tag = get(&server, "\"unknown\"", 25).await.header("etag").to_owned();
    (server, tag)
}

async fn get(server: &TestServer, tag: &str, wait: u32) -> Reply {
    let token = server.auth_header("demo/ann").await;
    let uri = format!("/secrets?variable_ids=demo:variable:a,demo:variable:b&wait={wait}");
    server.send(&Method::GET, &uri, &[("authorization", &token), ("if-none-match", tag)], "").await
}

/// The response to a request that was waiting during the change.
async fn across(server: &TestServer, tag: &str, change: impl Future<Output = ()>) -> Reply {
    // Only one request may wait, so the refusal of one shows that the other is waiting.
    let request = || Box::pin(get(server, tag, 25));
    let (Either::Left((refused, waiting)) | Either::Right((refused, waiting))) =
        select(request(), request()).await;
    assert_eq!(refused.status, 429);
    let (reply, ()) = tokio::join!(tokio::time::timeout(Duration::from_secs(20), waiting), change);
    reply.unwrap()
}

async fn update(server: &TestServer, text: &'static str) {
    let reply =
        server.send_as("demo/admin", &Method::PATCH, "/policies/demo/policy/root", text).await;
    assert_eq!(reply.status, 201, "{}", reply.text());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unchanged_batch_is_not_fetched_again() {
    let (server, tag) = start().await;
    server.set_variable("other", "3").await;
    for (known, wait) in [(format!("\"x\", W/{tag}"), 0), (tag.clone(), 1)] {
        let reply = get(&server, &known, wait).await;
        assert_eq!((reply.status.as_u16(), reply.header("etag"), &*reply.text()), (304, &*tag, ""));
    }
    assert_eq!(
        server.audit_records().iter().filter(|record| record["msgid"] == "fetch").count(),
        2
    );
    assert_eq!(get(&server, &tag, 26).await.status, 422);

    server.clock.advance(Duration::from_secs(1));
    update(&server, "- !delete {record: !variable a}").await;
    update(&server, POLICY).await;
    server.set_variable("a", "version 1 again").await;
    assert_eq!(get(&server, &tag, 0).await.status, 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wait_ends_with_a_new_version_or_the_loss_of_access() {
    let (server, tag) = start().await;
    let reply = across(&server, &tag, async {
        update(&server, "- !group unrelated").await;
        server.set_variable("b", "new").await;
    })
    .await;
    assert_eq!(reply.json()["demo:variable:b"], "new");
    let reply = across(&server, reply.header("etag"), server.set_variable("a", "newer")).await;
    assert_eq!(reply.json()["demo:variable:a"], "newer");
    let deny = "- !deny {role: !user ann, privilege: execute, resource: !variable a}";
    assert_eq!(across(&server, reply.header("etag"), update(&server, deny)).await.status, 403);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn token_that_expires_during_the_wait_gets_no_value() {
    let (server, tag) = start().await;
    let reply = across(&server, &tag, async {
        server.clock.advance(Duration::from_hours(1));
        server.set_variable("a", "new").await;
    });
    assert_eq!(reply.await.status, 401);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wait_ends_when_the_node_is_fenced() {
    let (server, tag) = start().await;
    let reply = across(&server, &tag, async { server.set_outage(Some(Outage::Fenced)) }).await;
    assert_eq!(reply.header("x-conclave-reason"), Outage::Fenced.reason());
}

#[tokio::test]
async fn local_read_reports_how_long_the_node_has_been_out_of_sync() {
    let (server, tag) = start().await;
    *server.consensus.age.lock().unwrap() = Some(Duration::from_secs(7));
    assert_eq!(get(&server, &tag, 0).await.header("x-conclave-stale-ms"), "0");
    *server.consensus.role.lock().unwrap() = RaftRole::Follower;
    for (known, status) in [(tag.as_str(), 304), ("\"unknown\"", 200)] {
        let reply = get(&server, known, 0).await;
        assert_eq!((reply.status.as_u16(), reply.header("x-conclave-stale-ms")), (status, "7000"));
    }
}
