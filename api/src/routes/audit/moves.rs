//! Follows secrets to their later names. Audit records name a secret as it was called at the time, and they outlast the
//! history, so the moves are taken from the audit trail too.

use std::collections::{BTreeSet, HashMap};
use std::ops::ControlFlow;

use conclave_api_core::audit::StoredRecord;
use conclave_api_core::audit::filter::{AuditFilter, AuditSearch as _};
use conclave_api_core::error::ApiError;
use conclave_api_core::wire::time::{milliseconds, parse_iso8601};
use conclave_api_types::filters::MOVE_SUBJECT;
use conclave_domain::types::budget::Budget;
use conclave_domain::types::id::{AccountName, Id};
use conclave_domain::types::time::Timestamp;
use conclave_storage::View;
use conclave_storage::audit::Order;

#[derive(Clone, Default)]
pub(super) struct Moves {
    /// The new names and the times, by the old name.
    from: HashMap<Id, Vec<(Id, Timestamp)>>,
    /// When a secret was last moved to a name.
    last_arrival: HashMap<Id, Timestamp>,
}

impl Moves {
    /// The moves in an account from a time on.
    pub(super) fn search(
        view: &View<'_>,
        account: &AccountName,
        since: Timestamp,
        budget: Budget<'_>,
    ) -> Result<Self, ApiError> {
        let (subject, since) = (Some(MOVE_SUBJECT.to_owned()), Some(milliseconds(since)));
        let filter = AuditFilter { subject, since, ..AuditFilter::default() };
        let (mut moves, mut numbers) = (Self::default(), 0..u64::MAX);
        while !numbers.is_empty() {
            budget.check()?;
            let progress = view.audit_chain().search(
                &filter.query(),
                numbers,
                Order::OldestFirst,
                |_, one| {
                    if let Some(record) = StoredRecord::from_text(&one.text) {
                        moves.add(&record, account);
                    }
                    ControlFlow::Continue(())
                },
            );
            numbers = progress.map_err(|fault| ApiError::unreadable_chain(&fault))?.remaining;
        }
        Ok(moves)
    }

    /// Ignores a record that is not that of a successful move in the account.
    pub(super) fn add(&mut self, record: &StoredRecord, account: &AccountName) {
        let id = |name| record.field(name)?.parse::<Id>().ok().filter(|id| id.account() == account);
        if (&*record.msgid, &*record.operation, &*record.result) == ("update", "move", "success")
            && let (Some(from), Some(to)) = (id("resource"), id("to"))
            && let Some(at) = parse_iso8601(&record.at)
        {
            let last = self.last_arrival.entry(to.clone()).or_insert(at);
            *last = at.max(*last);
            self.from.entry(from).or_default().push((to, at));
        }
    }

    /// The names that a secret may have had since a time, other than its own.
    pub(super) fn later_names<'a>(&'a self, id: &Id, since: Timestamp) -> BTreeSet<&'a Id> {
        let mut names = BTreeSet::new();
        let mut pending = Vec::from_iter(self.from.get(id));
        while let Some(moves) = pending.pop() {
            for (to, at) in moves {
                if *at >= since && to != id && names.insert(to) {
                    pending.extend(self.from.get(to));
                }
            }
        }
        names
    }

    /// Whether a secret has been moved away from a name since a time, and none has been moved there afterwards.
    pub(super) fn has_left(&self, id: &Id, since: Timestamp) -> bool {
        let left_at = self.from.get(id).into_iter().flatten().map(|(_, at)| at).max();
        left_at >= Some(&since) && left_at > self.last_arrival.get(id)
    }

    pub(super) fn count(&self) -> usize {
        self.from.len()
    }
}
