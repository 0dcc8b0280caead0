//! The keys that all members share: how a node obtains them, and how they are replaced.

mod envelope;
pub mod exposure;
mod key_set;
mod provider;
pub(crate) mod sealed_values;

pub use key_set::KeySet;
pub use provider::KeyProvider;
