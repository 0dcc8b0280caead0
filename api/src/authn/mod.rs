//! Authenticators: verify who a client is, by credentials other than an access token.
//!
//! Each implements one trait. The client gets the same response for every refusal; the reason is in
//! the audit record.

mod api_key;
mod attempt;
mod authenticator;
mod azure;
mod basic_auth;
mod cert;
mod claim_rules;
mod cloud_attributes;
mod crl;
mod dry_run;
mod gcp;
mod groups;
mod iam;
mod jwt;
mod jwt_verification;
pub(crate) mod k8s;
mod key_cache;
mod ldap;
pub(crate) mod local;
pub(crate) mod oidc;
mod registry;
mod spiffe;
mod variables;
mod verifier;

pub(crate) use attempt::{Attempt, Denied, StatusError, UNKNOWN_ROLE};
pub(crate) use authenticator::Authenticator;
pub(crate) use basic_auth::basic_credentials;
pub(crate) use dry_run::LoginDryRun;
pub(crate) use jwt_verification::TOKEN_BYTES_MAX;
pub(crate) use registry::Registry;
pub(crate) use verifier::{Verifier, explain_directory_error};
