//! The macros that expand the [tables](crate::model::tables), and the types of their properties.

pub mod key;
pub mod log;
mod redact;
pub mod rows;
pub mod show;
pub(crate) mod store;
pub(crate) mod wire;
