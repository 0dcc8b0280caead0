//! `/host_factory_tokens…` and `/host_factories/hosts`: tokens with which hosts enrol themselves.

pub(crate) mod create_tokens;
pub(crate) mod enrol;
pub(crate) mod revoke_token;

use conclave_api_core::credentials::error::CredentialError;
use conclave_api_core::credentials::seal_labels::host_factory_token_label;
use conclave_api_core::ports::{Cipher, Secret};
use conclave_domain::types::id::ResourceId;

/// Seals a new token for its factory.
fn seal_token(
    cipher: &Cipher,
    factory: &ResourceId,
    token: &str,
) -> Result<conclave_domain::model::records::Sealed, CredentialError> {
    cipher
        .seal_labelled(&host_factory_token_label(factory), &Secret::new(token.as_bytes().to_vec()))
        .map_err(|fault| CredentialError::Seal(fault.to_string()))
}
