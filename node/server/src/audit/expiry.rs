//! Finds the audit records that are older than the retention period.

use std::ops::ControlFlow;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::model::audit::{AuditRecord, TRIM_RECORDS_MAX};
use conclave_domain::model::records::Digest;
use conclave_domain::model::retention_time::Cutoff;
use conclave_domain::types::time::Timestamp;
use conclave_storage::audit::AuditChain;
use conclave_storage::{MissingStatus, StorageError};
use serde::Deserialize;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::archive::ArchiveWriter;

/// The operation of the record that reports a stored archive.
pub(crate) const ARCHIVE_OPERATION: &str = "archive-audit";
/// Limits the text of a batch, and with it the time for which a view of the state is held.
const BATCH_BYTES: usize = 128 << 20;

/// The last of the records that one command deletes.
#[derive(Clone, Copy)]
pub(crate) struct Trim {
    pub(crate) last: u64,
    pub(crate) hash: Digest,
}

/// The number and the time of the first record whose expiry starts a batch. If none precedes a missing segment, the
/// records before that segment expire with it.
pub(crate) fn oldest(chain: AuditChain<'_>) -> Result<Option<(u64, Timestamp)>, Failure> {
    let mut oldest = None;
    let missing = visit_while(chain, |number, record| {
        let fields = Fields::of(record).filter(Fields::starts_batch);
        oldest = fields.and_then(|fields| Some((number, fields.time()?)));
        oldest.is_none()
    })?;
    let Some(missing) = missing else { return Ok(oldest) };
    let time = chain.sealed_segment(missing).and_then(|segment| chain.latest_time(&segment));
    let time = time.context(Exit::Fault, "cannot read the audit chain")?;
    Ok(time.and_then(|time| Some((chain.head.first, parse_time(&time)?))))
}

/// About how many records are from before `cutoff`. It bisects, as if the nodes' clocks agreed.
pub(crate) fn estimate(chain: AuditChain<'_>, cutoff: Cutoff) -> Result<u64, Failure> {
    let (mut low, mut high) = (chain.head.first, chain.head.last_checkpointed);
    while low < high {
        let (middle, mut is_expired) = (low.midpoint(high), false);
        let visited = chain.for_each(middle, |number, record| {
            let Some(time) = Fields::of(&record).and_then(|fields| fields.time()) else {
                return ControlFlow::Continue(());
            };
            is_expired = cutoff.covers_record(number, Some(time));
            ControlFlow::Break(())
        });
        visited.context(Exit::Fault, "cannot read the audit chain")?;
        (low, high) = if is_expired { (middle + 1, high) } else { (low, middle) };
    }
    Ok(low - chain.head.first)
}

/// Selects the next batch of records from before `cutoff`, and copies it to the archive.
pub(crate) fn select_batch(
    chain: AuditChain<'_>,
    cutoff: Cutoff,
    mut archive: Option<&mut ArchiveWriter>,
) -> Result<Vec<Trim>, Failure> {
    let (mut trims, mut bytes, mut copied) = (Vec::new(), 0, Ok(()));
    visit_while(chain, |number, record| {
        if !cutoff.covers_record(number, Fields::of(record).and_then(|fields| fields.time())) {
            return false;
        }
        if !(number - chain.head.first).is_multiple_of(TRIM_RECORDS_MAX) {
            trims.pop();
        }
        trims.push(Trim { last: number, hash: record.hash });
        bytes += record.text.len();
        let has_room = archive.as_mut().is_none_or(|archive| {
            copied = archive.push(number, record);
            copied.is_ok() && !archive.is_full()
        });
        has_room && bytes < BATCH_BYTES
    })?;
    copied.context(Exit::Failed, "cannot compress audit records")?;
    Ok(trims)
}

/// The oldest segment and the time of its latest record, if no member can supply it. An archive must not get a hole while
/// a member that is down may still have the records.
pub(crate) fn unavailable(
    chain: AuditChain<'_>,
    is_archived: bool,
) -> Result<Option<(Trim, Timestamp)>, Failure> {
    let read = || {
        let Err(StorageError::AuditRecordsMissing { last, status, .. }) =
            chain.records(chain.head.first, 1, 0)
        else {
            return Ok(None);
        };
        if status == MissingStatus::Fetching || (is_archived && status != MissingStatus::Lost) {
            return Ok(None);
        }
        let segment = chain.sealed_segment(last)?;
        let time = chain.latest_time(&segment)?.filter(|_| last < chain.head.last_checkpointed);
        let trim = Trim { last, hash: Digest(segment.hash) };
        Ok::<_, StorageError>(time.and_then(|time| Some((trim, parse_time(&time)?))))
    };
    read().context(Exit::Fault, "cannot read the audit chain")
}

/// Stops before the record that the newest checkpoint signs, because that one must stay, and before a missing segment.
/// In the latter case, returns the first missing record.
fn visit_while(
    chain: AuditChain<'_>,
    mut visit: impl FnMut(u64, &AuditRecord) -> bool,
) -> Result<Option<u64>, Failure> {
    let visited = chain.for_each(chain.head.first, |number, record| {
        let continues = number < chain.head.last_checkpointed && visit(number, &record);
        if continues { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    });
    match visited {
        Err(StorageError::AuditRecordsMissing { first, .. }) if first > chain.head.first => {
            Ok(Some(first))
        }
        visited => visited.map(|()| None).context(Exit::Fault, "cannot read the audit chain"),
    }
}

#[derive(Deserialize)]
struct Fields<'a> {
    at: &'a str,
    #[serde(default)]
    operation: String,
}

impl<'a> Fields<'a> {
    /// Checkpoints and gaps have none, and expire with the records around them.
    fn of(record: &'a AuditRecord) -> Option<Self> {
        serde_json::from_str(&record.text).ok()
    }

    /// Otherwise, the record of each archive would cause another archive, even in an idle cluster.
    fn starts_batch(&self) -> bool {
        self.operation != ARCHIVE_OPERATION
    }

    fn time(&self) -> Option<Timestamp> {
        parse_time(self.at)
    }
}

fn parse_time(text: &str) -> Option<Timestamp> {
    let nanos = OffsetDateTime::parse(text, &Rfc3339).ok()?.unix_timestamp_nanos();
    i64::try_from(nanos / 1_000_000).ok().map(Timestamp)
}

#[cfg(test)]
mod tests {
    use conclave_domain::model::audit::{AuditCheckpoint, AuditTexts, BATCH_RECORDS_MAX};
    use conclave_domain::model::command::Command;
    use conclave_storage::audit::SEGMENT_RECORDS;

    use super::*;
    use crate::audit::events::ClusterAuditEvent;
    use crate::audit::test_state::TestState;

    fn text(operation: &'static str, at: Timestamp) -> String {
        let (subject, client_ip, message, error) = Default::default();
        let event = ClusterAuditEvent { operation, subject, client_ip, message, error };
        serde_json::to_string(&event.into_record(at)).unwrap()
    }

    #[test]
    fn records_that_start_no_batch_expire_with_the_missing_segment_after_them() {
        let mut state = TestState::new();
        for first in (1..=2 * SEGMENT_RECORDS + 1).step_by(BATCH_RECORDS_MAX) {
            let text = if first <= SEGMENT_RECORDS {
                text(ARCHIVE_OPERATION, Timestamp(1000))
            } else {
                text("backup", Timestamp(2000))
            };
            let texts = AuditTexts::compressed(&vec![text; BATCH_RECORDS_MAX]);
            state.propose(Command::ChainAudit { node: 1, first, lost: 0, texts });
        }
        let head = state.store.read(|view| view.state.audit_head());
        let (number, hash, at) = (head.last, head.hash, Timestamp(3000));
        let checkpoint = AuditCheckpoint { number, hash, at, key: [0; 32], signature: [0; 64] };
        state.propose(Command::CheckpointAudit { checkpoint });
        while state.store.compact_audit_chain().unwrap() {}
        let find = || state.store.read(|view| oldest(view.audit_chain())).unwrap();
        assert_eq!(find(), Some((SEGMENT_RECORDS + 1, Timestamp(2000))));

        let group = state.store.datadir().segments_dir().join(format!("{:020}", 0));
        let files = std::fs::read_dir(group).unwrap().map(|entry| entry.unwrap().path());
        std::fs::remove_file(files.max().unwrap()).unwrap();
        state.store.survey_segments().unwrap();
        assert_eq!(find(), Some((1, Timestamp(2000))));
    }

    #[test]
    fn record_of_an_archive_expires_but_starts_no_batch() {
        for (operation, starts_batch) in [("backup", true), (ARCHIVE_OPERATION, false)] {
            let text = text(operation, Timestamp(1234));
            let fields: Fields<'_> = serde_json::from_str(&text).unwrap();
            assert_eq!(fields.time(), Some(Timestamp(1234)));
            assert_eq!(fields.starts_batch(), starts_batch);
        }
    }
}
