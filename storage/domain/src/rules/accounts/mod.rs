//! The creation and deletion of accounts.

pub(crate) mod decide;
