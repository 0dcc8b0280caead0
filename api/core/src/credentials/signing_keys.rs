//! Creates the keys that sign access tokens.

use aws_lc_rs::encoding::{AsDer, Pkcs8V1Der, PublicKeyX509Der};
use aws_lc_rs::rsa::{KeyPair as RsaKeyPair, KeySize};
use aws_lc_rs::signature::KeyPair as _;
use conclave_domain::model::records::SigningKey;
use conclave_domain::types::digest::{hex, sha256};
use conclave_domain::types::id::AccountName;

use crate::credentials::error::CredentialError;
use crate::credentials::seal_labels::signing_key_label;
use crate::ports::{Cipher, Secret};

/// A new RSA-2048 token-signing key with its private half sealed. Takes 0.1 s or more: call it on
/// the blocking pool.
///
/// # Errors
/// [`CredentialError`].
pub fn new_signing_key(
    cipher: &Cipher,
    account: &AccountName,
) -> Result<SigningKey, CredentialError> {
    let pair =
        RsaKeyPair::generate(KeySize::Rsa2048).map_err(|_unspecified| CredentialError::KeyPair)?;
    let private: Pkcs8V1Der<'_> = pair.as_der().map_err(|_unspecified| CredentialError::KeyPair)?;
    let public: PublicKeyX509Der<'_> =
        pair.public_key().as_der().map_err(|_unspecified| CredentialError::KeyPair)?;
    let sealed = cipher
        .seal_labelled(&signing_key_label(account), &Secret::new(private.as_ref().to_vec()))
        .map_err(|fault| CredentialError::Seal(fault.to_string()))?;
    Ok(SigningKey {
        id: hex(&sha256(public.as_ref())),
        public: public.as_ref().to_vec(),
        private: sealed,
    })
}
