//! The macros that expand the [tables](crate::model::tables), and the types of their properties.

pub mod key;
pub mod rows;
pub(crate) mod store;
