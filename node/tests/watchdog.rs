//! A node that is stuck reports it, gives up leadership and asks to exit. One that recovers stays.

#![expect(clippy::unwrap_used, reason = "helpers of tests fail loudly")]

#[path = "support/in_process.rs"]
mod in_process;

use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, mpsc};
use std::time::Duration;

use conclave_domain::types::time::Timestamp;
use conclave_server::running_node::RunningNode;
use conclave_server::runtime::watchdog::{Watchdog, exit_process};
use conclave_storage::failpoint::Action;
use tokio::runtime::{Builder, Handle};

use self::in_process::{record, run_jobs, start_single_node, start_voters, wait_until};

/// The node steps aside after 60 checks and exits after 240.
const INTERVAL: Duration = Duration::from_millis(20);
/// The nodes of a process share the threads of Raft, and a hanging node may block them.
static ALONE: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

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

/// A node with a watchdog that has an entry to commit and apply, and hangs at a fail point.
struct HangingNode {
    node: Arc<RunningNode>,
    exit_message: Arc<OnceLock<String>>,
    open: mpsc::Sender<()>,
    ship: conclave_control::Supervisor,
    _guards: (Watchdog, tempfile::TempDir),
}

impl HangingNode {
    async fn start(fail_point: &str) -> Self {
        let (folder, node) = start_single_node("", |_| {}).await;
        let (watchdog, exit_message) = watch(&node, Handle::current());
        let (open, wait) = gate();
        let is_reached = Arc::new(AtomicBool::new(false));
        let reached = Arc::clone(&is_reached);
        let hang = move || {
            reached.store(true, Ordering::Relaxed);
            wait();
        };
        node.core.state.fail_points().arm_action(fail_point, 1, Action::Wait(Arc::new(hang)));
        let ship = run_jobs(&node, &["audit-shipping", "audit-groups"]);
        node.spool.append(&[record(Timestamp(0))]).await.unwrap();
        wait_until("the fail point", || is_reached.load(Ordering::Relaxed)).await;
        Self { node, exit_message, open, ship, _guards: (watchdog, folder) }
    }

    async fn stop(self) {
        drop(self.open);
        drop(self.ship);
        self.node.core.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_that_does_not_apply_committed_entries_is_unhealthy_and_exits() {
    let _alone = ALONE.lock().await;
    let stuck = HangingNode::start("state.apply.before").await;
    wait_until("the node to be unhealthy", || is_stuck(&stuck.node)).await;
    assert!(!stuck.node.app.health().ok);
    wait_until("the exit", || stuck.exit_message.get().is_some()).await;
    stuck.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn long_write_and_slow_disk_do_not_trigger_the_watchdog() {
    let _alone = ALONE.lock().await;
    for fail_point in ["state.apply.write", "log.sync.before"] {
        // A second watchdog, whose requests never run, counts the checks that make a node step aside.
        let (_folder, other) = start_single_node("", |_| {}).await;
        let busy = HangingNode::start(fail_point).await;
        let idle = Builder::new_current_thread().build().unwrap();
        let (_watchdog, message) = watch(&other, idle.handle().clone());
        wait_until("the other node to exit", || message.get().is_some()).await;
        assert!(!is_stuck(&busy.node), "{fail_point}");
        idle.shutdown_background();
        busy.stop().await;
        other.core.stop().await;
    }
}

#[test]
fn stuck_process_exits_with_code_70() {
    const CHILD: &str = "CONCLAVE_TEST_WATCHDOG_CHILD";
    if std::env::var_os(CHILD).is_some() {
        exit_process("stuck".to_owned());
    }
    let mut child = Command::new(std::env::current_exe().unwrap());
    child.args(["--exact", "stuck_process_exits_with_code_70"]).env(CHILD, "1");
    assert_eq!(child.output().unwrap().status.code(), Some(70));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_that_serves_no_requests_hands_over_and_stays_if_it_recovers() {
    let _alone = ALONE.lock().await;
    let cluster = start_voters(3).await;
    let first = cluster.nodes[0].clone();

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
    cluster.stop().await;
}
