//! Ships this node's audit records to the cluster's chain.
//!
//! A batch is sent again until the chain's response says how many of this node's records it has;
//! the next batch starts there. So lost batches, lost responses and restarts do no harm.

use std::sync::Arc;
use std::time::Duration;

use conclave_api_core::audit::{SpoolBatch, SpoolReader};
use conclave_common::exit::{Context, Exit, Failure};
use conclave_control::{Control, Job, Next, Scope, Spec};
use conclave_domain::model::audit::{AuditTexts, BATCH_RECORDS_MAX};
use conclave_domain::model::command::Command;
use conclave_domain::model::feature_level;
use tokio::sync::watch;

use crate::cluster::audit_groups::Urgency;
use crate::config::AuditDurability;
use crate::running_node::RunningNode;
use crate::running_node::peer_client::send_audit;

/// Pause between two batches, so that records accumulate. There is none if requests wait for the
/// chain: then records accumulate while a batch is on its way.
const BATCH_PAUSE: Duration = Duration::from_millis(50);
/// Pause after a full batch. Reads wait while one is applied, and catch up meanwhile.
const PART_PAUSE: Duration = Duration::from_millis(5);
/// With more records waiting, batches follow each other at once.
const BACKLOG_RECORDS: u64 = 8192;
/// How long the leader may take to respond.
const ANSWER_DEADLINE: Duration = Duration::from_secs(12);

/// Records that a new timeline lacks are shipped again if the spool still has them, and become a gap record otherwise.
pub(super) struct AuditShipping {
    node: Arc<RunningNode>,
    synced: watch::Receiver<u64>,
    reader: Option<SpoolReader>,
    chained: u64,
}

impl AuditShipping {
    pub(super) fn new(node: Arc<RunningNode>) -> Self {
        let id = node.identity.node_id;
        let chained = node.core.state.read(|view| view.state.last_audit_sequence(id));
        node.spool.mark_chained(chained);
        Self { synced: node.spool.synced(), reader: None, chained, node }
    }
}

impl Job for AuditShipping {
    const SPEC: Spec = Spec::new(
        "audit-shipping",
        Scope::Member,
        "Check the member's connection to the leader. Until then, its audit records are only on \
         its own disk.",
    )
    .retry(Duration::from_millis(100), Duration::from_secs(2))
    .serves_requests();

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        let (node, through) = (&self.node, *self.synced.borrow());
        if through <= self.chained {
            return Ok(Next::Idle);
        }
        let is_urgent = node.config().audit.durability == AuditDurability::Quorum
            || through - self.chained > BACKLOG_RECORDS;
        let last = ship_once(node, control, &mut self.reader, self.chained + 1, through).await?;
        if last > through {
            // The chain has records of this node that are missing in its directory.
            tracing::error!(last, through, "audit.ship: the spool has lost records");
            node.spool.start_after(last);
        }
        self.chained = last;
        node.spool.mark_chained(last);
        let is_behind = last < through || *self.synced.borrow() > last + BATCH_RECORDS_MAX as u64;
        Ok(Next::After(match (is_urgent, is_behind) {
            (true, _) => Duration::ZERO,
            (false, true) => PART_PAUSE,
            (false, false) => BATCH_PAUSE,
        }))
    }

    async fn event(&mut self, _: &Control) {
        let chained = self.chained;
        // The channel closes when the node stops.
        if self.synced.wait_for(|synced| *synced > chained).await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

/// Sends the batch that starts at number `from`; returns the number of this node's last record in
/// the chain, and deletes spool files that the chain has completely.
async fn ship_once(
    node: &RunningNode,
    control: &Control,
    reader: &mut Option<SpoolReader>,
    from: u64,
    through: u64,
) -> Result<u64, Failure> {
    let mut taken = reader.take().unwrap_or_else(|| SpoolReader::new(node.audit_dir.clone()));
    let id = node.identity.node_id;
    let level = node.core.state.read(|view| view.state.feature_level());
    let durability = node.config().audit.durability;
    let read = control.blocking(move || {
        // Before sending, so that it also happens on a node that is far behind.
        let read = taken
            .delete_through(from - 1)
            .and_then(|()| taken.read(from, through, BATCH_RECORDS_MAX));
        Ok((
            taken,
            read.map(|batch| {
                (urgency(&batch, through, durability, level), to_command(id, level, batch))
            }),
        ))
    });
    let (taken, batch) = read.await?;
    *reader = Some(taken);
    let (urgency, batch) = batch.context(Exit::Failed, "audit spool")?;
    let raft = control.raft();
    let last = match raft.leader() {
        Some(leader) if leader == id => {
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
