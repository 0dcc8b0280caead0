//! `/resources…`: lists resources and checks permissions on them.

pub(crate) mod check;
pub(crate) mod list;
mod order;
pub(crate) mod permitted_roles;
pub(crate) mod show;
mod stem;
pub(super) mod words;
