//! What the cluster's collector and the outputs of a node share: the lines for a part of the chain, and when they count
//! as delivered.
//!
//! Syslog has no acknowledgments. A record counts as delivered [`SETTLE_TIME`] after it was sent, if the connection is
//! still open: the kernel closes one whose peer has not acknowledged data for ten seconds. After an interruption the rest
//! is sent again, so a collector may receive a record twice, but misses one only if it fails after its kernel has received it.

use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::time::Duration;

use conclave_api_core::audit::{
    RECEIVED_BY, REPORTED_BY, StoredRecord, syslog_gap_line, syslog_line,
};
use conclave_domain::model::audit::{AuditRecord, is_edge_source};
use conclave_domain::state::State;
use conclave_storage::{MissingStatus, StorageError, View};
use tokio::time::Instant;

/// How often to check for new records.
pub(super) const LOOK_EVERY: Duration = Duration::from_millis(200);
pub(super) const SETTLE_TIME: Duration = Duration::from_secs(15);
/// Maximum number and size of the records copied at a time.
const RECORDS_MAX: usize = 512;
const BYTES_MAX: usize = 1 << 20;

/// The lines for the first records of a range, and the number after them. `host_of` names the node that has made a
/// record, or returns `None` to skip it. If the chain has deleted or lost records, a line from `sender` says which.
pub(super) fn lines_from(
    view: &View<'_>,
    numbers: RangeInclusive<u64>,
    sender: &str,
    host_of: impl Fn(&AuditRecord) -> Option<String>,
) -> Result<(u64, Vec<String>), StorageError> {
    let (chain, (from, to)) = (view.audit_chain(), numbers.into_inner());
    let first = chain.head.first.max(from);
    let gap = (from < first).then(|| syslog_gap_line(sender, from, first - 1, "pruned"));
    let limit = (first..=to).take(RECORDS_MAX).count();
    let records = match chain.records_until_missing(first, limit, BYTES_MAX) {
        Err(StorageError::AuditRecordsMissing { last, status: MissingStatus::Lost, .. }) => {
            let loss = syslog_gap_line(sender, first, last, "lost");
            return Ok((last + 1, gap.into_iter().chain([loss]).collect()));
        }
        records => records?,
    };
    let lines = records
        .iter()
        .filter_map(|(number, record)| Some(syslog_line(&host_of(record)?, *number, record)));
    Ok((
        records.last().map_or(first, |(number, _)| number + 1),
        gap.into_iter().chain(lines).collect(),
    ))
}

/// Where a record of an edge comes from.
pub(super) struct EdgeOrigin {
    /// The full ID of its host, which cannot be the name of a member.
    pub(super) name: String,
    /// The member that has received the record. A gap names none.
    pub(super) member: Option<String>,
}

impl EdgeOrigin {
    /// `None` if the record is not from an edge.
    pub(super) fn of(state: &State, record: &AuditRecord) -> Option<Self> {
        if !is_edge_source(record.node) {
            return None;
        }
        // The record still names an edge that has been replaced or removed.
        let stored = StoredRecord::from_text(&record.text);
        let field = |name: &str| Some(stored.as_ref()?.field(name)?.to_owned());
        let name = field(REPORTED_BY).unwrap_or_else(|| {
            let found = state.edges().find(|(_, edge)| edge.audit_source == record.node);
            found.map_or_else(|| format!("edge-{}", record.node), |(host, _)| host.to_text())
        });
        Some(Self { name, member: field(RECEIVED_BY) })
    }
}

/// The records that were sent over one connection, and do not count as delivered yet.
#[derive(Default)]
pub(super) struct Unsettled(VecDeque<(Instant, u64)>);

impl Unsettled {
    /// The number after the last of them.
    pub(super) fn end(&self) -> Option<u64> {
        self.0.back().map(|(_, next)| *next)
    }

    /// Records that everything before `next` has been sent.
    pub(super) fn push(&mut self, next: u64, now: Instant) {
        if self.end() < Some(next) {
            self.0.push_back((now, next));
        }
    }

    /// Removes the records that were sent at least `age` ago, and returns the number after them.
    pub(super) fn settle(&mut self, now: Instant, age: Duration) -> Option<u64> {
        let oldest = || self.0.pop_front_if(|(at, _)| now.duration_since(*at) >= age);
        std::iter::from_fn(oldest).last().map(|(_, next)| next)
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }
}
