//! The creation and deletion of accounts.

mod decide;
mod effects;
