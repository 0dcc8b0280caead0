//! `/v1/…` as clients of Vault expect it: logins, certificates by profile, revocation, and the state of the
//! server. A profile is a role, a CA a mount, an account a namespace.

mod body;
pub(crate) mod caller;
pub(crate) mod certificates;
mod issued;
pub(crate) mod login;
pub(crate) mod read;
pub(crate) mod revoke;
pub(crate) mod system;
pub(crate) mod token;
