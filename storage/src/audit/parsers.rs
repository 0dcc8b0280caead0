//! The parser of segment files without a chain around it, for the fuzz targets in `node/fuzz`.

use std::ops::{ControlFlow, Range};

use conclave_domain::model::audit::AuditRecord;

use super::chain::visit_pages;
use super::index::{IdField, Term};
use super::segment_file::SegmentFile;
use crate::disk::DiskFile;
use crate::error::StorageError;
use crate::keys::audit::SegmentRow;

/// Passes each record of a file to `visit`, looks up an ID in its index, and returns the numbers of the records.
pub fn read_segment_file(
    file: Box<dyn DiskFile>,
    id: &str,
    mut visit: impl FnMut(u64, AuditRecord),
) -> Result<Range<u64>, StorageError> {
    let file = SegmentFile::open(file)?;
    file.read_all()?;
    let mut end = file.first;
    let _all = visit_pages(&file, &mut end, &mut |number, record| {
        visit(number, record);
        Ok(ControlFlow::Continue(()))
    })?;
    let segment = SegmentRow { last: end.saturating_sub(1), ..SegmentRow::default() };
    for term in Term::of_search(&[IdField::Actor, IdField::Subject], id) {
        term.look_up(&file, &segment)?;
    }
    Ok(file.first..end)
}
