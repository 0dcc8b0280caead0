//! `/audit…` and `/history`: read the audit chain and the change history of the caller's account.

mod arrival;
pub(crate) mod history;
pub(crate) mod list;
mod losses;
mod moves;
pub(crate) mod offboarding;
mod predecessor;
pub(crate) mod records;
mod request;
pub(crate) mod review;
