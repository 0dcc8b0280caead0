//! Writes data that expires: policy changes, audit records and checkpoints. Each is dated by the clock of its node.

use std::ops::ControlFlow;
use std::rc::Rc;
use std::time::Duration;

use conclave_common::clock::format_time;
use conclave_control::{Change, Control};
use conclave_domain::audit::{AuditCheckpoint, AuditTexts};
use conclave_domain::command::{Actor, Command, Envelope, LoadMode, codec};
use conclave_domain::records::{Digest, NewApiKey, RequestId, Sealed};
use conclave_domain::time::LogIndex;
use tokio::time::sleep;

use super::cluster::Cluster;
use crate::rng::Rng;
use crate::sim::load::Load;

pub(super) async fn run(cluster: Rc<Cluster>, mut rng: Rng) {
    for number in 0_u64.. {
        // With long pauses, an entry with a wrong time is sometimes the oldest one.
        let pause_max_ms = if rng.chance(50) { 6_000 } else { 600 };
        sleep(Duration::from_millis(rng.between(1, pause_max_ms))).await;
        let Some(process) = cluster.process(rng.index(cluster.voters)) else { continue };
        if rng.chance(500) {
            load_policy(&cluster, &process.control, number).await;
        } else {
            append_record(&process.control).await;
        }
    }
}

async fn load_policy(cluster: &Cluster, control: &Control, number: u64) {
    let (admin, text) = (&cluster.simulation.admin, format!("- !variable v{number}\n"));
    let load = Load { policy: "root", mode: LoadMode::Append, text };
    let no_key = || NewApiKey { sealed: Sealed(Vec::new()), digest: Digest([0; 32]) };
    let Ok(command) = control.state().read(|view| load.plan(view.state, admin, no_key)) else {
        return;
    };
    let (actor, at) = (Actor::Role(admin.clone()), control.clock().local_time());
    let before = control.state().applied_index();
    let acknowledged = if number.is_multiple_of(3) {
        let request_id = RequestId(u128::from(number).to_be_bytes());
        let envelope = Envelope { request_id, actor, at, client_ip: String::new(), body: command };
        let repetition = propose_twice(control, codec::encode(&envelope)).await;
        // A load that was rejected has no entry in the journal.
        repetition.filter(|index| entry_of_load(control, before, *index) != *index)
    } else {
        let change = Change::from(command).by(actor, String::new()).at(at);
        control.commit(change).await.ok().map(|(index, _)| index)
    };
    if let Some(index) = acknowledged {
        let entry = entry_of_load(control, before, index);
        cluster.findings.count("repeated loads", entry != index);
        cluster.loads.borrow_mut().push(entry);
    }
}

/// Acts as if the first reply had been lost, which the faults alone rarely achieve.
async fn propose_twice(control: &Control, command: Vec<u8>) -> Option<u64> {
    control.raft().propose(command.clone()).await.ok()?;
    sleep(Duration::from_millis(200)).await;
    let index = control.raft().propose(command).await.ok()?.index;
    control.raft().wait_applied(index, Duration::from_secs(1)).await.is_ok().then_some(index)
}

/// A proposal that was repeated is acknowledged with the index of the repetition, which is younger and holds no data.
fn entry_of_load(control: &Control, after: u64, acknowledged: u64) -> u64 {
    let mut entry = acknowledged;
    let scanned = control.state().read(|view| {
        view.journal().summaries(LogIndex(after), LogIndex(acknowledged), |summary| {
            entry = summary.index.0;
            Ok(ControlFlow::Break(()))
        })
    });
    scanned.map_or(acknowledged, |()| entry)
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
