//! What goes into a backup: a snapshot, and the sealed audit segments that it names.
//!
//! ```text
//! segment = first record (u64) | last record (u64) | hash (32) | length (u32) | its file
//! ```

use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::sync::Arc;

use conclave_domain::model::effect::Row;

use crate::audit::SealedSegment;
use crate::audit::segment_file::{FILE_BYTES_MAX, SegmentFile};
use crate::error::{MissingStatus, StorageError};
use crate::keys::audit::decode_row;
use crate::keys::{self, Table, audit_key};
use crate::snapshot::SnapshotFiles;
use crate::state::audit::AuditHold;
use crate::util::encoding::{Reader, put_bytes};

pub(super) const HEADER_BYTES: usize = 52;

/// What a backup has of the sealed audit segments that its snapshot names.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SegmentSummary {
    /// The number of segments in the backup.
    pub count: u64,
    /// Their size in the backup.
    pub bytes: u64,
    /// The number of records that no member could supply.
    pub missing_records: u64,
}

/// A snapshot, and the segments that a backup has yet to write.
pub struct BackupSource {
    pub(super) snapshot: Arc<SnapshotFiles>,
    hold: AuditHold,
    /// The first record of the snapshot's chain.
    first: u64,
    /// With the lengths of their files.
    waiting: VecDeque<(SealedSegment, u64)>,
    summary: SegmentSummary,
}

impl BackupSource {
    /// Finds the segments. `hold` must have been taken before the snapshot. Blocks.
    ///
    /// # Errors
    /// [`StorageError::AuditRecordsMissing`] while another member may still supply them; errors of the disk.
    pub fn new(snapshot: Arc<SnapshotFiles>, hold: AuditHold) -> Result<Self, StorageError> {
        let (mut first, (from, to)) = (1, Table::AuditHead.bounds());
        snapshot.scan(&from, &to, &mut |key, value| {
            if let Row::AuditHead(head) = keys::decode_row(key, value)? {
                first = head.first;
            }
            Ok(ControlFlow::Continue(()))
        })?;
        let mut named: Vec<SealedSegment> = Vec::new();
        let (from, to) = (audit_key(Table::AuditSeal, first), Table::AuditSeal.bounds().1);
        snapshot.scan(&from, &to, &mut |_, value| {
            named.push(decode_row(Table::AuditSeal, value)?);
            Ok(ControlFlow::Continue(()))
        })?;
        let (files, mut summary) = (hold.files(), SegmentSummary::default());
        let mut waiting = VecDeque::with_capacity(named.len());
        for segment in named {
            let numbers = segment.first.max(first)..segment.last + 1;
            let status = files.inventory().status(&segment);
            if status != MissingStatus::Fetching {
                summary.missing_records += numbers.end - numbers.start;
                continue;
            }
            if files.inventory().missing.contains(&segment.last) {
                let (first, last) = (numbers.start, segment.last);
                return Err(StorageError::AuditRecordsMissing { first, last, status });
            }
            let len = files.read(&segment, first, SegmentFile::len)?;
            waiting.push_back((segment, len));
            summary.count += 1;
            summary.bytes += HEADER_BYTES as u64 + len;
        }
        Ok(Self { snapshot, hold, first, waiting, summary })
    }

    /// What the backup will have of the segments.
    pub fn segments(&self) -> SegmentSummary {
        self.summary
    }

    /// The bytes of the next segment.
    pub(super) fn next_segment(&mut self) -> Result<Vec<u8>, StorageError> {
        let (segment, len) = self.waiting.pop_front().ok_or_else(|| {
            StorageError::InvalidOperation("the backup has no further audit segment".to_owned())
        })?;
        let file = self.hold.files().read(&segment, self.first, SegmentFile::read_all)?;
        if file.len() as u64 != len {
            let text = "an audit segment was replaced during the backup; try again";
            return Err(StorageError::InvalidOperation(text.to_owned()));
        }
        let SealedSegment { first, last, hash } = segment;
        let mut bytes = [&first.to_be_bytes()[..], &last.to_be_bytes(), &hash].concat();
        put_bytes(&mut bytes, &file);
        Ok(bytes)
    }
}

/// A segment and the length of its file.
pub(super) fn parse_header(bytes: &[u8]) -> Result<(SealedSegment, usize), StorageError> {
    const WHAT: &str = "an audit segment";
    let mut reader = Reader::new(bytes, WHAT);
    let segment =
        SealedSegment { first: reader.u64()?, last: reader.u64()?, hash: reader.array()? };
    let len = reader.u32()? as usize;
    if len > FILE_BYTES_MAX {
        return Err(StorageError::corrupt(WHAT, "it is too long"));
    }
    Ok((segment, len))
}
