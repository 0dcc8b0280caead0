//! What policy says about the CAs of services, their profiles and declared certificates. These rules read
//! annotations and permissions from the state; the rows that result from them are in [`crate::model::pki`].

pub mod annotations;
pub mod declaration;
pub mod profile;
pub mod reserved;
pub mod review;
pub mod trust;
