//! What every key management service offers.

use std::io;
use std::time::Duration;

use async_trait::async_trait;
use conclave_storage::seal::Secret;
use serde::{Deserialize, Serialize};

/// A key as a service has encrypted it. This is part of `unseal.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Wrapped {
    /// The key that was used, with its version if the service names one.
    pub(crate) key: String,
    /// As the service has returned it.
    pub(super) ciphertext: String,
}

#[async_trait(?Send)]
pub(super) trait Kms {
    /// Encrypts with the current version of the key `name`.
    async fn wrap(&self, name: &str, plain: &Secret) -> io::Result<Wrapped>;

    async fn unwrap(&self, wrapped: &Wrapped) -> io::Result<Secret>;

    /// Renews the token that the operator has given to the node. `None` if there is none that expires.
    async fn renew_token(&self) -> Option<TokenLease> {
        None
    }
}

/// The remaining lifetime of a token after a renewal.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TokenLease {
    pub(crate) ttl: Duration,
    /// Whether further renewals cannot extend it.
    pub(crate) is_final: bool,
}
