//! The rotation of keys, and the resealing of values with new ones.

pub(crate) mod decide;
pub(crate) mod effects;
pub(crate) mod keyring;
