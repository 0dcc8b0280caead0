//! `/v1/…` as clients of Vault expect it: logins, secrets, leases, certificates, and the state of the
//! server. A profile is a role, a CA or a policy a mount, an account a namespace.

mod approle;
pub(crate) mod aws_login;
pub(crate) mod body;
pub(crate) mod caller;
pub(crate) mod capabilities;
pub(crate) mod certificates;
mod coverage;
pub(crate) mod credentials;
mod issued;
pub(crate) mod kv;
pub(crate) mod leases;
pub(crate) mod login;
pub(crate) mod mounts;
mod new_token;
pub(crate) mod oidc;
pub(crate) mod read;
mod renewal;
pub(crate) mod resolve;
pub(crate) mod revoke;
pub(crate) mod system;
pub(crate) mod token;
mod usable_mounts;
