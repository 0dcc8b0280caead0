//! The bindings of an authenticator. They outlast it, so these routes also accept one that has been deleted.

mod authenticator;
pub(crate) mod list;
pub(crate) mod release;
