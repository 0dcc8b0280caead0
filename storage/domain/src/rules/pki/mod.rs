//! The certificate authorities for services, whose rows are in [`crate::model::pki`].

pub(crate) mod decide;
pub(crate) mod effects;
pub mod policy;
