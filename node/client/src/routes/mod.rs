//! The calls to the server that several commands share, and the interpretation of their responses.

pub(crate) mod access_caveats;
pub(crate) mod batch;
pub(crate) mod dry_run;
pub(crate) mod id_hints;
pub(crate) mod lookup;
pub mod operator;
