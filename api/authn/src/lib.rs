//! Authenticators, which establish who a client is, and the one verifier of all credentials. This crate must not know
//! about routes or about the error format of a protocol.
//!
//! Each authenticator implements [`Authenticator`], and [`Registry`] selects it. A client gets the same response for
//! every refusal; the reason is in the audit record.

mod api_key;
mod attempt;
mod authenticator;
mod azure;
mod basic_auth;
mod binding;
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
pub mod k8s;
mod key_cache;
mod ldap;
pub mod local;
pub mod mfa;
pub mod oidc;
mod registry;
mod spiffe;
mod variables;
mod verifier;

pub use api_key::{AcceptsSessionKeys, SessionKeyLogin};
pub use attempt::{Attempt, Denied, StatusError, UNKNOWN_ROLE};
pub use authenticator::Authenticator;
pub use basic_auth::basic_credentials;
pub use dry_run::LoginDryRun;
pub use iam::sigv4::{SignedPost, destination_of_post, sts_host};
pub use jwt_verification::TOKEN_BYTES_MAX;
pub use ldap::test_ldap_password;
pub use registry::{Registry, check_at_edge};
pub use verifier::{Verifier, explain_directory_error, explain_provider_error, find_secret_id};
