//! Writes data that expires: policy changes, audit records and checkpoints. Each is dated by the clock of its node.

use std::rc::Rc;
use std::time::Duration;

use conclave_common::clock::format_time;
use conclave_control::Control;
use conclave_domain::model::audit::{AuditCheckpoint, AuditTexts};
use conclave_domain::model::command::{Command, LoadMode};
use conclave_domain::model::records::{Digest, NewApiKey, RequestId, Sealed};
use tokio::time::sleep;

use super::cluster::Cluster;
use crate::rng::Rng;
use crate::sim::client::{is_accepted, request_of};
use crate::sim::load::Load;

pub(super) async fn run(cluster: Rc<Cluster>, mut rng: Rng) {
    for number in 0..=u64::MAX {
        // With long pauses, an entry with a wrong time is sometimes the oldest one.
        let pause_max_ms = if rng.chance(50) { 6_000 } else { 600 };
        sleep(Duration::from_millis(rng.between(1, pause_max_ms))).await;
        let at = rng.index(cluster.voters);
        if rng.chance(500) {
            load_policy(&cluster, at, number).await;
        } else if let Some(process) = cluster.process(at) {
            append_record(&process.control).await;
        }
    }
}

async fn load_policy(cluster: &Cluster, at: usize, number: u64) -> Option<()> {
    let simulation = &cluster.simulation;
    let (node, now) = simulation.running(at)?;
    let (admin, text) = (&simulation.admin, format!("- !variable v{number}\n"));
    let load = Load { policy: "root", mode: LoadMode::Append, text };
    let no_key = || NewApiKey { sealed: Sealed(Vec::new()), digest: Digest([0; 32]) };
    let command = node.state.read(|view| load.plan(view.state, admin, no_key)).ok()?;
    let request = RequestId(u128::from(number).to_be_bytes());
    let envelope = request_of(admin, &node, command, request, now);
    let mut committed = simulation.propose(&node, &envelope).await;
    // Sometimes act as if the reply had been lost, which the faults alone rarely achieve.
    if committed.is_err() || number.is_multiple_of(3) {
        sleep(Duration::from_millis(200)).await;
        committed = simulation.propose(&node, &envelope).await;
    }
    let index = committed.ok().filter(is_accepted)?.index;
    node.handle.wait_applied(index, Duration::from_secs(1)).await.ok()?;
    // A repetition is acknowledged with its own index, which is younger and holds no data.
    let entry = node.state.read(|view| Some(view.state.stored_reply(&request)?.index.0))?;
    cluster.findings.count("repeated loads", entry != index);
    cluster.loads.borrow_mut().push(entry);
    Some(())
}

async fn append_record(control: &Control) {
    let (node, at) = (control.node_id(), control.clock().local_time());
    let first = control.state().read(|view| view.state.last_audit_sequence(node)) + 1;
    let texts = AuditTexts::compressed(&[format!(r#"{{"at":"{}"}}"#, format_time(at))]);
    if control.commit(Command::ChainAudit { node, first, lost: 0, texts }).await.is_ok() {
        // Only signed records are deleted. The log does not verify the signature.
        let head = control.state().read(|view| view.state.audit_head());
        let checkpoint = AuditCheckpoint {
            number: head.last,
            hash: head.hash,
            at,
            key: [0; 32],
            signature: [0; 64],
        };
        control.commit(Command::CheckpointAudit { checkpoint }).await.ok();
    }
}
