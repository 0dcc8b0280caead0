//! The certificate authorities for services, whose rows are in [`crate::model::pki`].

mod decide;
mod effects;
pub mod policy;
