//! Seals stored values again under the newest data key.
#![expect(clippy::disallowed_methods, reason = "what is opened here is sealed again at once")]

use conclave_domain::model::effect::Row;
use conclave_domain::model::records::{Credential, ResealedValue, Sealed, SealedLocation};
use conclave_domain::state::State;
use conclave_storage::StorageError;

use crate::credentials::seal_labels::{
    host_factory_token_label, issuer_label, signing_key_label, totp_seed_label, webhook_label,
};
use crate::ports::Cipher;

/// Seals one value again; `None` when it no longer exists.
///
/// # Errors
/// [`StorageError`], when the value cannot be opened.
pub fn reseal_value(
    cipher: &Cipher,
    state: &State,
    at: SealedLocation,
    sealed: &Sealed,
) -> Result<Option<ResealedValue>, StorageError> {
    let label = match &at {
        SealedLocation::ApiKey(id, _) | SealedLocation::Secret(id, ..) => {
            let sealed = cipher.seal(id, &cipher.open(id, sealed)?)?;
            return Ok(Some(ResealedValue { location: at, sealed }));
        }
        SealedLocation::SigningKey(account, _) => signing_key_label(account),
        SealedLocation::HostFactoryToken(digest) => {
            let Some(token) = state.host_factory_token(digest) else { return Ok(None) };
            host_factory_token_label(&token.factory)
        }
        SealedLocation::TotpSeed(user, _) => totp_seed_label(user),
        SealedLocation::Issuer(key, _) => issuer_label(key),
        SealedLocation::Webhook(group, _) => webhook_label(group),
        SealedLocation::Certificate(key, _) => key.seal_label(),
        SealedLocation::ServiceCa(secret, _) => secret.seal_label(),
    };
    let sealed = cipher.seal_labelled(&label, &cipher.open_labelled(&label, sealed)?)?;
    Ok(Some(ResealedValue { location: at, sealed }))
}

/// Seals the ciphertext in a row of the trash again; `None` if the row has none.
///
/// # Errors
/// [`StorageError`], when the value cannot be opened.
#[expect(clippy::wildcard_enum_match_arm, reason = "the other rows of the trash are not sealed")]
pub fn reseal_trashed(cipher: &Cipher, row: &Row) -> Result<Option<Sealed>, StorageError> {
    let (label, sealed) = match row {
        Row::SecretValue(id, _, sealed)
        | Row::Credential(id, Credential { api_key: sealed, .. }) => {
            return Ok(Some(cipher.seal(id, &cipher.open(id, sealed)?)?));
        }
        Row::HostFactoryToken(_, token) => {
            (host_factory_token_label(&token.factory), &token.sealed)
        }
        Row::Issuer(key, issuer) => (issuer_label(key), &issuer.data),
        _ => return Ok(None),
    };
    Ok(Some(cipher.seal_labelled(&label, &cipher.open_labelled(&label, sealed)?)?))
}
