//! The values of variables, their versions and their rotation.

mod decide;
mod effects;

pub(crate) use self::effects::destruction_effects;
