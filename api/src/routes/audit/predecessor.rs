//! Finds where the records of a deleted account end, so that a new account of that name does not see them.

use std::ops::ControlFlow;

use conclave_api_core::audit::StoredRecord;
use conclave_api_core::error::ApiError;
use conclave_domain::model::audit::AuditRecord;
use conclave_domain::types::budget::Budget;
use conclave_domain::types::id::AccountName;
use conclave_storage::View;
use conclave_storage::audit::{AuditQuery, IdField, Order};

/// The number of the record of the account's last creation, or the one after that of its last deletion, whichever is
/// later; 0 if the chain has neither. Unlike a time, it does not depend on a clock.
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
    let (mut first, mut remaining) = (None, 0..u64::MAX);
    while first.is_none() && !remaining.is_empty() {
        budget.check()?;
        let visit = |number, record: AuditRecord| {
            first = StoredRecord::from_text(&record.text)
                .and_then(|one| boundary(number, &one, account));
            if first.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        };
        let progress = view.audit_chain().search(&query, remaining, Order::NewestFirst, visit);
        remaining = progress.map_err(|fault| ApiError::unreadable_chain(&fault))?.remaining;
    }
    Ok(first.unwrap_or(0))
}

/// The API and the operator's commands name these operations differently.
fn boundary(number: u64, record: &StoredRecord, account: &AccountName) -> Option<u64> {
    let first = match (&*record.msgid, &*record.operation) {
        ("account", "add") | (_, "create-account") => number,
        ("account", "remove") | (_, "delete-account") => number + 1,
        _ => return None,
    };
    let is_about_it = record.subject.iter().any(|(name, value)| {
        matches!(name.as_str(), "account" | "name") && value == account.as_str()
    });
    (is_about_it && record.result == "success").then_some(first)
}
