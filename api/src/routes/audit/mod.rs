//! `/audit…` and `/history`: read the audit chain and the change history of the caller's account.

pub(crate) mod history;
pub(crate) mod list;
pub(crate) mod offboarding;
mod predecessor;
pub(crate) mod records;
mod request;
