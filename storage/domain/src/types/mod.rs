//! Values that depend on no row or command, such as IDs, times, digests and their encodings.

pub mod budget;
pub mod codec;
pub mod digest;
pub mod duration;
pub mod folder_scope;
pub mod id;
pub(crate) mod persistent;
pub(crate) mod sealed;
pub mod spelling;
pub mod text;
pub mod time;
