//! Tests of the audit chain on a real node: who may write to it, gaps, retention and durability.

#![expect(clippy::unwrap_used, reason = "helpers of tests fail loudly")]

#[path = "audit/impersonation.rs"]
mod impersonation;
#[expect(dead_code, reason = "each test uses only a part of it")]
#[path = "support/in_process.rs"]
mod in_process;

use std::sync::Arc;
use std::time::Duration;

use conclave_api_core::audit::{SpoolError, SpoolReader};
use conclave_common::clock::SystemClock;
use conclave_domain::model::audit::{AuditTexts, ChainVerifier};
use conclave_domain::model::command::{self, Actor, Envelope, codec};
use conclave_domain::model::records::RequestId;
use conclave_domain::types::time::{Clock, Timestamp};
use conclave_raft::{PeerIdentity, PeerKind, Service};
use conclave_server::audit::export_files::verify_files;
use conclave_server::cluster::join::join;
use conclave_server::cluster::peer_service::{PeerService, SERVICE_AUDIT, SERVICE_AUDIT_GROUPED};
use conclave_server::config::Config;
use conclave_server::membership::seed::{Seed, SeedRole};
use conclave_server::running_node::RunningNode;

use self::in_process::{issue_seed, record, run_jobs, start_single_node, wait_until, write_config};

fn batch(node: u64, first: u64, records: &[&str]) -> Vec<u8> {
    let texts = AuditTexts::compressed(records);
    codec::encode(&Envelope {
        request_id: RequestId([0; 16]),
        actor: Actor::Node,
        at: Timestamp(0),
        client_ip: String::new(),
        body: command::Command::ChainAudit { node, first, lost: 0, texts },
    })
}

/// Verifies the audit chain of a node.
fn verify_chain(node: &RunningNode) -> ChainVerifier {
    let head = node.core.state.read(|view| view.state.audit_head());
    let mut verifier = ChainVerifier::new(head.first, head.base);
    for (number, record) in node.core.state.audit_records(0, 100, 1 << 20).unwrap() {
        verifier
            .verify_next(number, &record, conclave_storage::seal::is_checkpoint_signed)
            .unwrap();
    }
    verifier.finish(head.last, &head.hash).unwrap();
    verifier
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn expired_audit_records_are_pruned_and_lost_ones_leave_a_gap() {
    // The spool begins with number 5: four records are lost for good.
    let (_folder, node) = start_single_node("retention_days = 1", |spool| {
        let line = |number| format!("{{\"seq\":{number},\"at\":\"2001-01-01T00:00:00.000Z\"}}\n");
        std::fs::write(spool.join("spool-000000000000001-000000000005.jsonl"), line(5) + &line(6))
            .unwrap();
    })
    .await;
    let ship = run_jobs(&node, &["audit-shipping", "audit-groups"]);
    let head = || node.core.state.read(|view| view.state.audit_head());
    wait_until("the gap and two records", || head().last == 3).await;
    assert_eq!(verify_chain(&node).gaps(), 1);
    let records = node.core.state.audit_records(1, 10, 1 << 20).unwrap();
    assert!(records[0].1.text.contains("\"from\":1,\"to\":4"), "{}", records[0].1.text);
    node.spool.append(&[record(Timestamp(0)), record(SystemClock.now())]).await.unwrap();
    wait_until("two more", || head().last == 5).await;

    // Records older than a day are deleted after a checkpoint; the rest of the chain still verifies.
    let tend = run_jobs(&node, &["audit-checkpoints"]);
    let expire = run_jobs(&node, &["audit-retention"]);
    wait_until("the end of the old ones", || head().first == 5).await;
    assert!(head().last_checkpointed >= 5);
    assert_eq!(verify_chain(&node).gaps(), 0);
    // Spool files whose records are all in the chain are deleted, too, except for the newest.
    node.spool.append(&[record(SystemClock.now())]).await.unwrap();
    wait_until("deletion", || std::fs::read_dir(&node.audit_dir).unwrap().count() == 1).await;
    drop(expire);
    drop(ship);
    drop(tend);
    node.core.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_archive_covers_several_deletions_and_no_unexpired_record() {
    let settings = "retention_days = 1\narchive = true\n[backup]\nto = '.'\nkey_file = 'unused'";
    let (folder, node) = start_single_node(settings, |_| {}).await;
    let head = || node.core.state.read(|view| view.state.audit_head());
    let mut tasks = Vec::new();
    tasks.push(run_jobs(&node, &["audit-shipping", "audit-groups"]));
    let times = std::iter::repeat_n(Timestamp(0), 9000).chain([SystemClock.now(); 2]);
    node.spool.append(&times.map(record).collect::<Vec<_>>()).await.unwrap();
    wait_until("all records", || head().last == 9002).await;
    tasks.push(run_jobs(&node, &["audit-checkpoints"]));
    tasks.push(run_jobs(&node, &["audit-retention"]));
    wait_until("deletion", || head().first == 9001).await;

    let entries = std::fs::read_dir(folder.path().join("audit")).unwrap();
    let archives: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
    let chain = verify_files(&archives, None).unwrap().unwrap();
    assert_eq!((archives.len(), chain.first, chain.last), (1, 1, 9000));
    assert_eq!(chain.hash, conclave_domain::types::digest::hex(&head().base.0));
    drop(tasks);
    node.core.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn quorum_durability_waits_until_record_is_in_audit_chain() {
    let (_folder, node) = start_single_node("durability = \"quorum\"", |_| {}).await;
    let waiting = {
        let node = node.clone();
        tokio::spawn(async move { node.spool.append(&[record(SystemClock.now())]).await })
    };
    tokio::time::sleep(Duration::from_millis(500)).await;
    wait_until("the record on disk", || node.spool.status().synced == 1).await;
    assert!(!waiting.is_finished());
    let ship = run_jobs(&node, &["audit-shipping", "audit-groups"]);
    waiting.await.unwrap().unwrap();
    assert_eq!(node.core.state.read(|view| view.state.audit_head().last), 1);
    // If records do not reach the chain, the request is refused.
    drop(ship);
    let refused = node.spool.append(&[record(SystemClock.now())]).await;
    assert_eq!(refused, Err(SpoolError::NotChained));
    node.core.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn audit_batch_for_another_node_is_refused_and_recorded() {
    let (_folder, node) = start_single_node("", |_| {}).await;
    let core = &node.core;
    let service =
        PeerService::new(&core.control, core.keys.clone(), true, core.certificate_reports.clone());
    let address = Some("10.0.0.7:7443".parse().unwrap());
    let member =
        |id| PeerIdentity { who: PeerKind::Member(id), follower_certificate: id != 1, address };

    // Member 7 sends records of node 1; then come invalid batches, and nodes that are not members.
    let forged = service.call(member(7), SERVICE_AUDIT, batch(1, 1, &["{}"])).await;
    assert!(forged.unwrap_err().0.contains("on behalf of node 1"));
    let other = codec::encode(&Envelope {
        body: command::Command::RemoveMemberNode { node: 1 },
        ..codec::decode(&batch(1, 1, &[])).unwrap()
    });
    assert!(service.call(member(1), SERVICE_AUDIT, other).await.is_err());
    assert!(service.call(member(1), SERVICE_AUDIT, b"noise".to_vec()).await.is_err());
    assert!(service.call(member(7), SERVICE_AUDIT, batch(7, 1, &["{}"])).await.is_err());
    let joiner =
        PeerIdentity { who: PeerKind::Joiner([7; 32]), follower_certificate: true, address };
    assert!(service.call(joiner, SERVICE_AUDIT, batch(7, 1, &["{}"])).await.is_err());
    assert_eq!(core.state.read(|view| view.state.audit_head().last), 0);

    // The leader records the forgery with its source address.
    wait_until("a record", || node.spool.status().written == 1).await;
    let record = SpoolReader::new(node.audit_dir.clone()).read(1, 1, usize::MAX).unwrap();
    assert!(record.records[0].contains("node 7 sent audit records on behalf of node 1"));
    assert!(record.records[0].contains("\"client_ip\":\"10.0.0.7\""), "{}", record.records[0]);

    // The leader's own records are added once, and get a checkpoint.
    let ship = run_jobs(&node, &["audit-shipping", "audit-groups"]);
    let tend = run_jobs(&node, &["audit-checkpoints"]);
    let head = || core.state.read(|view| view.state.audit_head());
    wait_until("a checkpoint", || head().last_checkpointed == 1).await;
    wait_until("news of it", || node.spool.status().chained == 1).await;
    // A repeated batch is ignored.
    let again = service.call(member(1), SERVICE_AUDIT, batch(1, 1, &["{}"])).await;
    assert_eq!(again.unwrap(), 1_u64.to_be_bytes());
    assert_eq!(head().last, 2);
    let verifier = verify_chain(&node);
    assert_eq!((verifier.checkpoints(), verifier.gaps()), (1, 0));
    drop(ship);
    drop(tend);
    node.core.stop().await;
}

async fn issue_follower_seed(node: &Arc<RunningNode>) -> Seed {
    issue_seed(node, "f1", SeedRole::Follower).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forged_audit_batch_from_peer_is_refused_and_recorded_with_its_address() {
    let (_folder, node) = start_single_node("", |_| {}).await;
    let ship = run_jobs(&node, &["audit-shipping", "audit-groups"]);
    let membership = run_jobs(&node, &["membership"]);
    let seed = issue_follower_seed(&node).await;
    let folder = tempfile::tempdir().unwrap();
    let config = Config::load(&write_config(folder.path(), "f1", "")).unwrap();
    let joined = join(&config, &seed, None).await.unwrap();
    let follower = RunningNode::build(&config, None).await.unwrap();
    wait_until("the follower to follow", || follower.core.raft.leader() == Some(1)).await;

    // A real member, with its own key and certificate, sends records of the leader.
    let timeout = Duration::from_secs(30);
    let forged = batch(1, 1, &["{\"forged\":true}"]);
    let answer = follower.core.raft.call(1, SERVICE_AUDIT, forged, timeout).await;
    assert!(answer.unwrap_err().to_string().contains("on behalf of node 1"));
    let chain = || node.core.state.audit_records(1, 100, 1 << 20).unwrap();
    let marks = [
        format!("f1 (node {}) from 127.0.0.1 was refused: append-audit", joined.node_id),
        "\"client_ip\":\"127.0.0.1\"".to_owned(),
    ];
    let is_it = |text: &str| marks.iter().all(|mark| text.contains(mark));
    wait_until("the record", || chain().iter().any(|(_, record)| is_it(&record.text))).await;
    assert!(!chain().iter().any(|(_, record)| record.text.contains("forged")));
    drop(verify_chain(&node));
    drop(ship);
    drop(membership);
    follower.core.stop().await;
    node.core.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn grouped_batches_wait_for_their_group_and_are_appended_once() {
    let (_folder, node) = start_single_node("", |_| {}).await;
    let caller =
        PeerIdentity { who: PeerKind::Member(1), follower_certificate: false, address: None };
    let send = |kind, first| node.core.peer_service.call(caller, kind, batch(1, first, &["{}"]));
    let mut grouped =
        futures::future::try_join_all([2, 3, 3, 4].map(|first| send(SERVICE_AUDIT_GROUPED, first)));
    assert!(futures::poll!(&mut grouped).is_pending());
    // The others would be ignored if they were appended before record 1.
    assert_eq!(send(SERVICE_AUDIT, 1).await.unwrap(), 1_u64.to_be_bytes());
    let ship = run_jobs(&node, &["audit-shipping", "audit-groups"]);
    assert_eq!(grouped.await.unwrap(), [2, 3, 3, 4].map(u64::to_be_bytes));
    assert_eq!(verify_chain(&node).next_number(), 5);
    drop(ship);
    node.core.stop().await;
}
