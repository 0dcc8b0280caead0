//! `/policies…`: loads and shows policies.

pub(crate) mod dry_run;
mod editable;
pub(crate) mod generate;
pub(crate) mod load;
pub(crate) mod show;
pub(crate) mod undo_header;
