//! Finds the point at which a promotion has replaced the end of the audit chain, so that an output can return to it.

use conclave_domain::types::digest::hex;
use conclave_storage::{MissingStatus, StateStore, StorageError};
use serde::{Deserialize, Serialize};

/// The numbers and hashes of earlier ends of the chain, oldest first. Their spacing doubles with their age, so a few
/// dozen cover any chain.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct ChainMarks(Vec<(u64, String)>);

impl ChainMarks {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn add(&mut self, last: u64, hash: &[u8]) {
        if self.0.last().is_none_or(|(newest, _)| *newest < last) {
            self.0.push((last, hex(hash)));
            self.0.dedup_by_key(|(number, _)| last.saturating_sub(*number).checked_ilog2());
        }
    }

    /// Removes the marks that the chain no longer has, and returns the first record that may have been replaced.
    pub(super) fn verify(&mut self, state: &StateStore) -> Result<u64, StorageError> {
        let first = state.read(|view| view.state.audit_head().first);
        while let Some((number, hash)) = self.0.last() {
            let found = match state.audit_records(*number, 1, 0) {
                Err(StorageError::AuditRecordsMissing { status: MissingStatus::Lost, .. }) => None,
                records => records?.pop(),
            };
            if *number < first || found.is_some_and(|(_, record)| hex(&record.hash.0) == *hash) {
                return Ok(number + 1);
            }
            self.0.pop();
        }
        Ok(first)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_marks_reach_any_record_with_a_proportional_overshoot() {
        const LAST: u64 = 10_000;
        let mut marks = ChainMarks::default();
        (0..=LAST).for_each(|number| marks.add(number, &[]));
        assert!(marks.0.len() <= 15, "{marks:?}");
        for fork in 0..=LAST {
            let (mark, _) = marks.0.iter().rfind(|(number, _)| *number <= fork).unwrap();
            assert!(LAST - mark <= 4 * (LAST - fork), "{fork}: {marks:?}");
        }
    }
}
