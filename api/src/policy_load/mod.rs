//! Plans policy loads, completes the plans and lists their audit events, for requests and for LDAP
//! Sync.

mod access_warnings;
mod admissions;
pub(crate) mod attempts;
pub(crate) mod audit_events;
pub(crate) mod complete;
pub(crate) mod file_warnings;
pub(crate) mod forecast;
pub(crate) mod impact;
pub(crate) mod overtaken;
pub(crate) mod plan;
mod restored;
mod secret_warnings;
