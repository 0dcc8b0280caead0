//! The cluster's certificates: their contents ([`template`]), the authority that signs them
//! ([`authority`]), the verification of issued ([`check`]) and imported ones ([`import`]), issuing
//! from the state ([`issuer`]), which are due ([`plan`]), what a restore replaces ([`repair`]),
//! and their status ([`inventory`],
//! [`report_schedule`]). A node's own copies are in [`crate::data_dir`]; [`crate::jobs`] loads and
//! renews them.
//!
//! Like all CAs, the cluster CA is replicated state, so any leader can issue certificates and no machine is special.
//! The code that opens its key is in this crate, which no handler of the API can call.

pub mod authority;
pub mod check;
mod error;
pub mod import;
pub mod inventory;
pub mod issuer;
mod new_certificate;
pub mod node_names;
pub mod plan;
pub mod repair;
pub mod report_schedule;
pub(crate) mod retry;
pub mod template;
pub mod tls;

pub use authority::{CertificateWithKey, self_signed};
pub use error::CertificateError;
