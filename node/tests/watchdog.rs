//! A node that is stuck reports it, gives up leadership and asks to exit. One that recovers stays.

#![expect(clippy::unwrap_used, reason = "helpers of tests fail loudly")]

#[path = "support/in_process.rs"]
mod in_process;

use std::sync::{Arc, Mutex, OnceLock, mpsc};
use std::time::Duration;

use conclave::config::Config;
use conclave::jobs;
use conclave::join::join;
use conclave::running_node::RunningNode;
use conclave::seed::SeedRole;
use conclave::watchdog::Watchdog;
use conclave_api::audit::{Outcome, Record, Severity};
use conclave_domain::time::Timestamp;
use conclave_storage::failpoint::Action;
use futures::FutureExt as _;
use tokio::runtime::{Builder, Handle};
use tokio::task::JoinSet;

use self::in_process::{issue_seed, start_single_node, wait_until, write_config};

/// The node steps aside after 60 checks and exits after 240.
const INTERVAL: Duration = Duration::from_millis(20);

/// The watchdog, and the message with which it would have ended the process.
fn watch(node: &Arc<RunningNode>, requests: Handle) -> (Watchdog, Arc<OnceLock<String>>) {
    let message = Arc::new(OnceLock::new());
    let sink = Arc::clone(&message);
    let exit = move |text| sink.set(text).unwrap();
    (Watchdog::start(node, requests, INTERVAL, exit).unwrap(), message)
}

/// A function that blocks until the returned sender is dropped.
fn gate() -> (mpsc::Sender<()>, impl Fn() + Send + Sync) {
    let (open, opened) = mpsc::channel();
    let opened = Mutex::new(opened);
    (open, move || opened.lock().unwrap().recv().unwrap_or_default())
}

fn is_stuck(node: &RunningNode) -> bool {
    node.app.unhealthy_reason().is_some_and(|reason| reason.starts_with("stuck"))
}

fn record() -> Record {
    Record {
        at: Timestamp(0),
        request_id: "r".to_owned(),
        message_id: "fetch",
        operation: "fetch".into(),
        outcome: Outcome::Success,
        severity: Severity::Info,
        user: None,
        authenticator: None,
        service: None,
        subject: Vec::new(),
        client_ip: "::1".to_owned(),
        policy: None,
        message: "m".to_owned(),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_that_does_not_apply_committed_entries_is_unhealthy_and_exits() {
    let (_folder, node) = start_single_node("", |_| {}).await;
    let (_watchdog, message) = watch(&node, Handle::current());
    let (open, wait) = gate();
    node.core.state.fail_points().arm_action("state.apply.before", 1, Action::Wait(Arc::new(wait)));
    let ship = tokio::spawn(jobs::ship_audit(node.clone()));
    node.spool.append(&[record()]).await.unwrap();

    wait_until("the node to be unhealthy", || is_stuck(&node)).await;
    assert!(!node.app.health().ok);
    wait_until("the exit", || message.get().is_some()).await;
    drop(open);
    ship.abort();
    node.core.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_that_serves_no_requests_hands_over_and_stays_if_it_recovers() {
    let (_folder, first) = start_single_node("", |_| {}).await;
    let (membership, autopilot) = (jobs::membership(first.clone()), jobs::autopilot(first.clone()));
    let mut jobs = JoinSet::new();
    jobs.spawn(membership);
    jobs.spawn(autopilot);
    let mut others = Vec::new();
    for name in ["n2", "n3"] {
        let folder = tempfile::tempdir().unwrap();
        let config = Config::load(&write_config(folder.path(), name, "")).unwrap();
        join(&config, &issue_seed(&first, name, SeedRole::Voter).await, None).await.unwrap();
        let node = Arc::new(RunningNode::build(&config, None).await.unwrap());
        // Only a healthy member gets a vote, and it is not healthy without its keys.
        jobs.spawn(jobs::open_vault(node.clone()).map(drop));
        others.push((node, folder));
    }
    let voters = || first.core.raft.status().members.iter().filter(|one| one.voter).count();
    wait_until("three voters", || voters() == 3).await;

    let requests = Builder::new_multi_thread().worker_threads(1).build().unwrap();
    let (_watchdog, message) = watch(&first, requests.handle().clone());
    let (open, wait) = gate();
    drop(requests.spawn(async move { wait() }));
    wait_until("the node to be unhealthy", || is_stuck(&first)).await;
    wait_until("another leader", || first.core.raft.leader().is_some_and(|id| id != 1)).await;

    drop(open);
    wait_until("the recovery", || !is_stuck(&first)).await;
    assert_eq!(message.get(), None);
    requests.shutdown_background();
    jobs.shutdown().await;
    first.core.stop().await;
    for (node, _folder) in &others {
        node.core.stop().await;
    }
}
