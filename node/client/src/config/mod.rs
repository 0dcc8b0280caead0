//! The client's settings and saved logins, in the files that all Conjur clients share.

pub mod authn;
pub mod conjurrc;
pub mod netrc;
pub mod settings;
