//! The types of [`conclave_api_core::pki::port`] that the service mesh uses.

pub use conclave_api_core::pki::port::{CaCaller, CaError, ConfigurationOrder};
