//! Audit records name a secret as it was called at the time, so a search for its current ID misses what happened before
//! it was moved. This module points to the earlier IDs.

use std::collections::BTreeSet;

use conclave_api_types::filters::{AuditFilter, MOVE_SUBJECT};
use conclave_api_types::ids::IdFilter;
use conclave_client::terminal::output::print_note;
use conclave_common::exit::Failure;
use conclave_common::text::Text;
use serde_json::Value;

use crate::connection::Connection;

const NAMED_MAX: usize = 10;

/// The IDs from which secrets have been moved into the subject of a search, since the start of its time range.
/// `has_folder` is the field of the search's first page.
pub(super) async fn former_ids(
    connection: &mut Connection,
    search: &AuditFilter,
    has_folder: bool,
) -> Result<BTreeSet<String>, Failure> {
    let (mut former, mut moves) = (BTreeSet::new(), Vec::new());
    let Some(subject) = &search.subject else { return Ok(former) };
    let folder = format!("{subject}/");
    let is_included = |id: &str| {
        IdFilter::new(subject).matches(id) || has_folder && IdFilter::new(&folder).matches(id)
    };
    let mut filter = AuditFilter {
        subject: Some(MOVE_SUBJECT.to_owned()),
        result: Some("success".to_owned()),
        since: search.since.clone(),
        ..AuditFilter::default()
    };
    loop {
        let page = connection.audit(&filter).await?;
        for record in &page.records {
            let record: Value = serde_json::from_str(&record.text).unwrap_or_default();
            let ids = ["resource", "to"].map(|name| record["subject"][name].as_str());
            if let [Some(from), Some(to)] = ids {
                moves.push((from.to_owned(), to.to_owned()));
            }
        }
        let Some(next) = page.next else { break };
        filter.from = next;
    }
    for (from, to) in moves.into_iter().rev() {
        if (is_included(&to) || former.contains(&to)) && !is_included(&from) {
            former.insert(from);
        }
    }
    Ok(former)
}

pub(super) fn note(former_ids: &BTreeSet<String>) {
    if former_ids.is_empty() {
        return;
    }
    let named = former_ids.iter().take(NAMED_MAX).map(|id| format!("  {id}"));
    let more = former_ids.len().checked_sub(NAMED_MAX).filter(|more| *more > 0);
    let head = "The results omit the records from before a move. Search for these earlier IDs too:";
    let lines = named.chain(more.map(|more| format!("  and {more} more")));
    print_note(Text::line(head).then(Text::lines(lines)));
}
