//! Finds where the records of a deleted account end, so that a new account of that name does not see them.

use std::ops::ControlFlow;

use conclave_api_core::audit::StoredRecord;
use conclave_api_core::error::ApiError;
use conclave_domain::audit::AuditRecord;
use conclave_domain::budget::Budget;
use conclave_domain::id::AccountName;
use conclave_storage::View;
use conclave_storage::audit::{AuditQuery, IdField, Order};

use super::request::unreadable_chain;

/// The number after that of the record of the account's last deletion; 0 if the chain has none. Unlike a time, it
/// does not depend on a clock.
pub(super) fn first_own_record(
    view: &View<'_>,
    account: &AccountName,
    budget: Budget<'_>,
) -> Result<u64, ApiError> {
    if !view.state.retention().is_some_and(|row| row.deleted_accounts.contains_key(account)) {
        return Ok(0);
    }
    let query =
        AuditQuery { ids: vec![(&[IdField::Subject], account.as_str())], ..AuditQuery::default() };
    let (mut first, mut remaining) = (0, 0..u64::MAX);
    while first == 0 && !remaining.is_empty() {
        budget.check()?;
        let visit = |number, record: AuditRecord| {
            if !StoredRecord::from_text(&record.text).is_some_and(|one| deletes(&one, account)) {
                return ControlFlow::Continue(());
            }
            first = number + 1;
            ControlFlow::Break(())
        };
        let progress = view.audit_chain().search(&query, remaining, Order::NewestFirst, visit);
        remaining = progress.map_err(|fault| unreadable_chain(&fault))?.remaining;
    }
    Ok(first)
}

/// The API and the operator's command record a deletion differently.
fn deletes(record: &StoredRecord, account: &AccountName) -> bool {
    matches!((&*record.msgid, &*record.operation), ("account", "remove") | (_, "delete-account"))
        && record.result == "success"
        && record.subject.iter().any(|(name, value)| {
            matches!(name.as_str(), "account" | "name") && value == account.as_str()
        })
}
