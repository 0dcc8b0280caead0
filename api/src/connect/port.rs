//! The types of [`crate::certificates::port`] that the service mesh uses.

pub use crate::certificates::port::{CaCaller, CaError, ConfigurationOrder};
