//! The values of variables, their versions and their rotation.

pub(crate) mod decide;
