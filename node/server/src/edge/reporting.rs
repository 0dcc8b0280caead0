//! Ships the audit records of an edge, and reports its status. As on a member, the response says how many records the
//! chain has, and the next batch starts there, so lost batches, lost responses and restarts do no harm.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use conclave_api_core::audit::{SpoolBatch, SpoolReader};
use conclave_api_types::edge::{EdgeReceipt, EdgeReport, EdgeStatus};
use conclave_domain::model::audit::{AuditTexts, BATCH_RECORDS_MAX};
use tokio::task::block_in_place;
use tokio::time::{sleep, timeout};

use super::link::LinkError;
use super::node::EdgeNode;
use crate::config::AuditDurability;

const STATUS_INTERVAL: Duration = Duration::from_secs(10);
/// Each batch is a log entry, so records accumulate for this long, unless they fill one.
const BATCH_PAUSE: Duration = Duration::from_secs(1);
const PAUSE_WHEN_REFUSED: Duration = Duration::from_mins(1);

pub(super) async fn report(node: Arc<EdgeNode>) -> Infallible {
    let mut reader = SpoolReader::new(node.audit_dir.clone());
    let (spool, mut synced) = (&node.app.spool, node.app.spool.synced());
    let (mut chained, mut moves) = (None, 0);
    loop {
        let through = *synced.borrow();
        let status = status(&node);
        let is_settled = status.lag_ms.is_some() && status.problem.is_none();
        let last = match send(&node, &mut reader, status, chained.zip(Some(through)), moves).await {
            Ok(last) => last,
            Err(error) => {
                node.note("reporting", Some(error.to_string()));
                let is_refused = matches!(error, LinkError::Refused);
                let mut applied = node.applied.subscribe();
                // A commit shows that the cluster accepts the edge again.
                if is_refused {
                    sleep(BATCH_PAUSE).await;
                    applied.mark_unchanged();
                    drop(timeout(PAUSE_WHEN_REFUSED, applied.changed()).await);
                }
                moves += 1;
                sleep(BATCH_PAUSE).await;
                continue;
            }
        };
        node.note("reporting", None);
        if last > spool.status().last {
            tracing::error!(last, through, "audit.ship: the spool has lost records");
            spool.start_after(last);
        }
        spool.mark_chained(last);
        let has_progressed = chained.replace(last) != Some(last);
        if last < through && has_progressed {
            continue;
        }
        if !has_progressed {
            sleep(BATCH_PAUSE).await;
        } else if node.config.audit.durability != AuditDurability::Quorum {
            let is_full = |synced: &u64| *synced >= last + BATCH_RECORDS_MAX as u64;
            drop(timeout(BATCH_PAUSE, synced.wait_for(is_full)).await);
        }
        if is_settled {
            let pause = STATUS_INTERVAL.saturating_sub(BATCH_PAUSE);
            drop(timeout(pause, synced.wait_for(|synced| *synced > last)).await);
        }
    }
}

fn status(node: &EdgeNode) -> EdgeStatus {
    let spool = node.app.spool.status();
    EdgeStatus {
        lag_ms: node.freshness.staleness().and_then(|lag| lag.as_millis().try_into().ok()),
        audit_waiting: spool.last.saturating_sub(spool.chained),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        problem: spool.failure.or_else(|| node.problem()),
    }
}

/// Sends the records after the first number of `range` up to the second, and returns the chain's last one.
async fn send(
    node: &EdgeNode,
    reader: &mut SpoolReader,
    mut status: EdgeStatus,
    range: Option<(u64, u64)>,
    moves: usize,
) -> Result<u64, LinkError> {
    let unreadable =
        |error: &dyn std::fmt::Display| LinkError::Failed(format!("audit spool: {error}"));
    let mut read = |(chained, through): (u64, u64)| {
        reader.delete_through(chained)?;
        reader.read(chained + 1, through, BATCH_RECORDS_MAX)
    };
    let batch = range.map_or(Ok(SpoolBatch::default()), |range| block_in_place(|| read(range)));
    let SpoolBatch { first, lost, records } = batch.map_err(|error| unreadable(&error))?;
    status.audit_waiting = status.audit_waiting.saturating_sub(records.len() as u64);
    let encode = || BASE64_STANDARD.encode(AuditTexts::compressed(&records).as_bytes());
    let records = (!records.is_empty()).then(encode);
    let body = serde_json::to_vec(&EdgeReport { status, first, lost, records });
    let request = node.request(moves, "reports", body.map_err(|error| unreadable(&error))?);
    Ok(node.link.call::<EdgeReceipt>(request).await?.last)
}
