//! The supervisor runs jobs within their scopes, reports their failures, and ends when one panics.

#![expect(clippy::unwrap_used, reason = "helpers of tests fail loudly")]

#[expect(dead_code, reason = "each test uses only a part of it")]
#[path = "support/in_process.rs"]
mod in_process;

use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::{Exit, Failure};
use conclave_control::{Condition, Control, Job, JobReport, Next, Row, Scope, Spec, Supervisor};
use conclave_server::running_node::RunningNode;

use self::in_process::{start_voters, wait_until};

struct Panics;

impl Job for Panics {
    const SPEC: Spec = Spec::new("panics", Scope::Leader, "");

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        control.blocking(|| panic!("a defect")).await
    }
}

/// Fails twice, and then succeeds.
struct Recovers(u32);

impl Job for Recovers {
    const SPEC: Spec = Spec::new("recovers", Scope::Leader, "")
        .retry(Duration::from_millis(1), Duration::from_millis(10));

    async fn round(&mut self, _: &Control) -> Result<Next, Failure> {
        self.0 += 1;
        if self.0 > 2 { Ok(Next::Idle) } else { Err(Failure::new(Exit::Failed, "not yet")) }
    }
}

fn report(node: &RunningNode) -> JobReport {
    node.core.control.jobs().into_iter().find(|job| job.spec.name == "recovers").unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn job_that_panics_is_a_fault_of_its_node() {
    for count in [1, 3] {
        let cluster = start_voters(count).await;
        let mut jobs = Supervisor::start(&cluster.nodes[0].core.control, [Row::new(|| Panics)]);
        assert_eq!(jobs.fault().await.exit, Exit::Fault);
        cluster.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_job_is_retried_and_moves_with_the_leadership() {
    let cluster = start_voters(3).await;
    let start = |node: &Arc<RunningNode>| {
        let row = Row::new(|| Recovers(0));
        Supervisor::start(&node.core.control, [row])
    };
    let _jobs: Vec<_> = cluster.nodes.iter().map(start).collect();
    let [first, second, third] = &cluster.nodes[..] else { panic!("three nodes") };
    wait_until("a success", || report(first).since_success.is_some()).await;
    assert!(report(first).last_error.is_some());
    assert!(report(second).last_error.is_none());

    first.core.control.transfer_leadership(Some(second.core.control.node_id()), "test").await;
    wait_until("a success on the new leader", || report(second).since_success.is_some()).await;
    wait_until("the cancellation", || report(first).condition == Condition::Inactive).await;
    assert!(report(third).last_error.is_none());
    cluster.stop().await;
}
