//! `/requests/{account}`: requests for temporary access.

pub(crate) mod approve;
pub(crate) mod approvers;
pub(crate) mod change;
mod consequences;
mod document;
pub(crate) mod list;
pub(crate) mod show;
pub(crate) mod webhooks;
