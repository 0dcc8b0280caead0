//! `/ui…`: the web console's files, and logging in to it.

pub(crate) mod cross_origin;
pub(crate) mod files;
pub(crate) mod log_in;
pub(crate) mod log_out;
pub(crate) mod session;
