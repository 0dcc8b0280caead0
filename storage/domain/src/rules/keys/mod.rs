//! The rotation of keys, and the resealing of values with new ones.

mod decide;
mod effects;
mod keyring;
mod reseal;

pub(super) use self::decide::ensure_current_key;
pub use self::keyring::RESEAL_VALUES_MAX;
