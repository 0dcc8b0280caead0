//! Estimates the memory of decoded events and rows, for the limit of the page cache.

use conclave_domain::journal::RowChange;
use conclave_domain::journal::rows::{declaring_policy, grantee, subject};
use conclave_domain::model::effect::Row;
use conclave_domain::model::event::{self, Event};
use conclave_domain::types::id::Id;

/// The structure that holds an ID, and the bookkeeping of its allocations.
const ID_BYTES: usize = 80;

pub(crate) fn of_id(id: &Id) -> usize {
    ID_BYTES + id.account().as_str().len() + id.identifier().len()
}

pub(crate) fn of_events(events: &[Event]) -> usize {
    events.iter().map(|one| size_of_val(one) + ID_BYTES + event::codec::encode(one).len()).sum()
}

pub(crate) fn of_changes(changes: &[RowChange]) -> usize {
    size_of_val(changes) + changes.iter().flat_map(RowChange::rows).map(of_row).sum::<usize>()
}

#[expect(clippy::wildcard_enum_match_arm, reason = "other rows of a delta have only IDs")]
fn of_row(row: &Row) -> usize {
    let ids = [subject(row), grantee(row), declaring_policy(row)].into_iter().flatten();
    // Names are also part of the change's key.
    let texts = match row {
        Row::Annotation(_, name, annotation) => 2 * name.len() + annotation.value.len(),
        Row::Permission(key, _) => 2 * key.privilege.len(),
        Row::Credential(_, credential) => size_of_val(credential.restricted_to.as_slice()),
        _ => 0,
    };
    size_of_val(row) + ids.map(of_id).sum::<usize>() + texts
}
