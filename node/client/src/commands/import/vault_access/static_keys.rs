//! Converts the PEM-encoded keys of a JWT method into the value of the variable `public-keys`.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use conclave_domain::rules::pki::policy::profile::KeyType;
use conclave_x509::PublicKey;
use conclave_x509::file::stored_certificates;
use serde_json::{Value, json};

/// Also returns the positions of the keys that are left out, from 1. The value is `None` if no key remains.
pub(super) fn translate(keys: &[String]) -> (Option<Value>, Vec<usize>) {
    let (mut converted, mut left_out) = (Vec::new(), Vec::new());
    for (number, pem) in (1..).zip(keys) {
        match jwk(pem) {
            Some(mut key) => {
                key["kid"] = json!(format!("vault-{number}"));
                converted.push(key);
            }
            None => left_out.push(number),
        }
    }
    (
        (!converted.is_empty()).then(|| json!({"type": "jwks", "value": {"keys": converted}})),
        left_out,
    )
}

fn jwk(pem: &str) -> Option<Value> {
    let in_certificate = || stored_certificates(pem).into_iter().next().map(|one| one.public_key);
    let key = PublicKey::from_pem(pem).or_else(in_certificate)?;
    match key.key_type()? {
        KeyType::Ed25519 => {
            Some(json!({"kty": "OKP", "crv": "Ed25519", "x": URL_SAFE_NO_PAD.encode(key.bits())}))
        }
        KeyType::EcP256 | KeyType::EcP384 | KeyType::Rsa(2048..) => {
            Some(json!(key.parts()?.to_jwk()))
        }
        KeyType::EcP521 | KeyType::Rsa(_) => None,
    }
}
