//! Effects: the writes that an event causes. A [`Row`] is a record with its key. Effects are
//! applied both to the database and to [`crate::state::State`], which therefore agree.

use std::sync::Arc;

pub use crate::model::tables::rows::{CaRow, CaRowKey, Row, RowKey};

/// One write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Insert or overwrite.
    Put(Arc<Row>),
    /// Delete, if the row exists.
    Delete(RowKey),
}

impl Effect {
    /// The key of the row that is written.
    pub fn key(&self) -> RowKey {
        match self {
            Self::Put(row) => row.key(),
            Self::Delete(key) => key.clone(),
        }
    }

    /// Insert or overwrite this row.
    pub fn put(row: Row) -> Self {
        Self::Put(Arc::new(row))
    }
}
