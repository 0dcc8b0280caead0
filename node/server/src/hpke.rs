//! Encrypts a key for the holder of an X25519 key, with HPKE (RFC 9180), HKDF-SHA256 and AES-256-GCM.
//!
//! ```text
//! envelope = version | encapsulated key (32) | ciphertext
//! ```

use conclave_storage::seal::Secret;
use rustls::crypto::aws_lc_rs::hpke::DH_KEM_X25519_HKDF_SHA256_AES_256 as SUITE;
use rustls::crypto::hpke::{EncapsulatedSecret, Hpke, HpkePrivateKey, HpkePublicKey};

pub(crate) const KEY_BYTES: usize = 32;
const VERSION: u8 = 1;

/// Returns a public and a private key.
pub(crate) fn generate() -> Result<(Vec<u8>, Secret), rustls::Error> {
    let (public, private) = SUITE.generate_key_pair()?;
    Ok((public.0, Secret::new(private.secret_bytes().to_vec())))
}

/// `purpose` and `context` are authenticated, and must be the same for [`open`].
pub(crate) fn seal(
    (purpose, context): (&[u8], &[u8]),
    plain: &Secret,
    public_key: &[u8],
) -> Result<Vec<u8>, rustls::Error> {
    let recipient = HpkePublicKey(public_key.to_vec());
    let (encapsulated, ciphertext) =
        SUITE.seal(purpose, context, plain.expose_secret(), &recipient)?;
    Ok([&[VERSION][..], &encapsulated.0, &ciphertext].concat())
}

/// Returns `None` if the envelope is damaged, or meant for another key or purpose.
pub(crate) fn open(
    (purpose, context): (&[u8], &[u8]),
    envelope: &[u8],
    private_key: &[u8],
) -> Option<Secret> {
    let (encapsulated, ciphertext) =
        envelope.strip_prefix(&[VERSION])?.split_at_checked(KEY_BYTES)?;
    let encapsulated = EncapsulatedSecret(encapsulated.to_vec());
    let private = HpkePrivateKey::from(private_key.to_vec());
    SUITE.open(&encapsulated, purpose, context, ciphertext, &private).ok().map(Secret::new)
}
