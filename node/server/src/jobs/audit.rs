//! Ships this node's audit records to the cluster's chain. The leader also signs checkpoints of the
//! chain.
//!
//! A batch is sent again until the chain's response says how many of this node's records it has;
//! the next batch starts there. So lost batches, lost responses and restarts do no harm.

use std::sync::Arc;
use std::time::Duration;

use conclave_api_core::audit::{SpoolBatch, SpoolReader};
use conclave_common::clock::SystemClock;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::audit::{AuditTexts, BATCH_RECORDS_MAX};
use conclave_domain::command::Command;
use conclave_domain::feature_level;
use conclave_domain::time::Clock;
use conclave_raft::status::NodeState;
use tokio::time::{Instant, sleep};

use crate::cluster::audit_groups::Urgency;
use crate::cluster::propose::propose;
use crate::config::AuditDurability;
use crate::process::cadence::next_round;
use crate::running_node::RunningNode;
use crate::running_node::peer_client::send_audit;
use crate::timeline;

/// Pause between two batches, so that records accumulate. There is none if requests wait for the
/// chain: then records accumulate while a batch is on its way.
const BATCH_PAUSE: Duration = Duration::from_millis(50);
/// Pause after a full batch. Reads wait while one is applied, and catch up meanwhile.
const PART_PAUSE: Duration = Duration::from_millis(5);
/// With more records waiting, batches follow each other at once.
const BACKLOG_RECORDS: u64 = 8192;
/// How long the leader may take to respond.
const ANSWER_DEADLINE: Duration = Duration::from_secs(12);
/// Pause after a failure: the first one, and the maximum.
const AFTER_FAILURE: Duration = Duration::from_millis(50);
const AFTER_FAILURE_MAX: Duration = Duration::from_secs(2);

/// How often the leader checks whether a checkpoint is due.
const MAINTAIN_EVERY: Duration = Duration::from_secs(1);
/// A checkpoint is written after this many records, or after this time if there are new ones.
const CHECKPOINT_RECORDS: u64 = 10_000;
const CHECKPOINT_EVERY: Duration = Duration::from_mins(1);

/// Ships records as long as the node runs. Those that a new timeline lacks are shipped again if the spool still has
/// them, and become a gap record otherwise. On the leader, this also releases the groups of all members' batches.
pub async fn ship_audit(node: Arc<RunningNode>) {
    let ship = async {
        while timeline::during(&node.core.state, ship_in_timeline(&node)).await.is_none() {}
    };
    tokio::select! {
        () = ship => {}
        () = node.core.peer_service.audit_groups.run() => {}
    }
}

async fn ship_in_timeline(node: &Arc<RunningNode>) {
    let id = node.identity.node_id;
    let mut synced = node.spool.synced();
    let mut reader = Some(SpoolReader::new(node.audit_dir.clone()));
    let mut chained = node.core.state.read(|view| view.state.last_audit_sequence(id));
    node.spool.mark_chained(chained);
    let mut pause = AFTER_FAILURE;
    loop {
        // The channel closes when the node stops.
        let Ok(through) = synced.wait_for(|synced| *synced > chained).await.map(|synced| *synced)
        else {
            return;
        };
        let is_urgent = node.config().audit.durability == AuditDurability::Quorum
            || through - chained > BACKLOG_RECORDS;
        match ship_once(node, &mut reader, chained + 1, through).await {
            Ok(last) => {
                pause = AFTER_FAILURE;
                if last > through {
                    // The chain has records of this node that are missing in its directory.
                    tracing::error!(last, through, "audit.ship: the spool has lost records");
                    node.spool.start_after(last);
                }
                chained = last;
                node.spool.mark_chained(last);
            }
            Err(failure) => {
                tracing::debug!(error = %failure, "audit.ship failed; will retry");
                sleep(pause).await;
                pause = AFTER_FAILURE_MAX.min(pause * 2);
            }
        }
        if !is_urgent {
            let is_behind =
                chained < through || *synced.borrow() > chained + BATCH_RECORDS_MAX as u64;
            sleep(if is_behind { PART_PAUSE } else { BATCH_PAUSE }).await;
        }
    }
}

/// Sends the batch that starts at number `from`; returns the number of this node's last record in
/// the chain, and deletes spool files that the chain has completely.
async fn ship_once(
    node: &Arc<RunningNode>,
    reader: &mut Option<SpoolReader>,
    from: u64,
    through: u64,
) -> Result<u64, Failure> {
    let mut taken = reader.take().unwrap_or_else(|| SpoolReader::new(node.audit_dir.clone()));
    let id = node.identity.node_id;
    let level = node.core.state.read(|view| view.state.feature_level());
    let durability = node.config().audit.durability;
    let read = tokio::task::spawn_blocking(move || {
        // Before sending, so that it also happens on a node that is far behind.
        let read = taken
            .delete_through(from - 1)
            .and_then(|()| taken.read(from, through, BATCH_RECORDS_MAX));
        (
            taken,
            read.map(|batch| {
                (urgency(&batch, through, durability, level), to_command(id, level, batch))
            }),
        )
    });
    let (taken, batch) = read.await.context(Exit::Failed, "audit spool")?;
    *reader = Some(taken);
    let (urgency, batch) = batch.context(Exit::Failed, "audit spool")?;
    let raft = &node.core.raft;
    let status = raft.status();
    let last = match status.leader {
        _ if status.state == NodeState::Leader => {
            node.core.peer_service.audit_groups.append(batch, urgency).await?
        }
        Some(leader) => send_audit(raft, leader, batch, urgency, ANSWER_DEADLINE).await?,
        None => return Err(Failure::new(Exit::Unavailable, "no leader is known")),
    };
    // Lost records that the chain does not have are noted there in a record of its own.
    tracing::trace!(from, last, "audit.ship");
    Ok(last)
}

/// A node has one batch in flight, so a full batch that waited for a group would limit its request rate.
fn urgency(batch: &SpoolBatch, through: u64, durability: AuditDurability, level: u32) -> Urgency {
    let is_full = batch.first + batch.records.len() as u64 <= through;
    if is_full || durability == AuditDurability::Quorum || level < feature_level::AUDIT_SEGMENTS {
        Urgency::Immediate
    } else {
        Urgency::NextGroup
    }
}

fn to_command(node: u64, level: u32, batch: SpoolBatch) -> Command {
    let SpoolBatch { first, lost, records } = batch;
    if level >= feature_level::COMPRESSED_AUDIT {
        Command::ChainAudit { node, first, lost, texts: AuditTexts::compressed(&records) }
    } else {
        // There may be members with an older version.
        Command::AppendAudit { node, first, lost, records }
    }
}

/// Signs checkpoints while this node leads.
pub async fn maintain_audit_chain(node: Arc<RunningNode>) {
    let mut vouched_at = Instant::now();
    loop {
        next_round(MAINTAIN_EVERY).await;
        if node.core.raft.status().state != NodeState::Leader {
            continue;
        }
        match write_checkpoint(&node, vouched_at.elapsed()).await {
            Ok(true) => vouched_at = Instant::now(),
            Ok(false) => {}
            Err(failure) => {
                tracing::debug!(error = %failure, "audit.checkpoint failed; will retry");
            }
        }
    }
}

/// Signs a checkpoint of the chain's head if one is due; returns whether it did.
async fn write_checkpoint(node: &RunningNode, since: Duration) -> Result<bool, Failure> {
    let head = node.core.state.read(|view| view.state.audit_head());
    // The record of the last checkpoint itself does not count as new.
    let new = head.last.saturating_sub(head.last_checkpointed + 1);
    let is_first = head.last_checkpointed == 0 && head.last > 0;
    let is_due = new >= CHECKPOINT_RECORDS || new > 0 && since >= CHECKPOINT_EVERY || is_first;
    if is_due {
        let key = node.core.keys.current()?.audit_key;
        let checkpoint = key.sign_checkpoint(head.last, head.hash, SystemClock.now());
        propose(&node.core.raft, Command::CheckpointAudit { checkpoint }).await?;
    }
    Ok(is_due)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batch_waits_for_a_group_unless_records_or_requests_wait_for_it() {
        use AuditDurability::{Os, Quorum};
        let batch = SpoolBatch { first: 5, lost: 0, records: vec![String::new(); 2] };
        let level = feature_level::AUDIT_SEGMENTS;
        assert_eq!(urgency(&batch, 6, Os, level), Urgency::NextGroup);
        assert_eq!(urgency(&batch, 7, Os, level), Urgency::Immediate);
        assert_eq!(urgency(&batch, 6, Quorum, level), Urgency::Immediate);
        assert_eq!(
            urgency(&batch, 6, Os, level - 1),
            Urgency::Immediate,
            "the leader may not know groups"
        );
    }
}
