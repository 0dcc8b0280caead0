//! Signed requests (RFC 7515, flattened JSON) and the public keys in them (RFC 7517).

use std::collections::BTreeMap;

use aws_lc_rs::hmac;
use conclave_domain::model::pki::acme::command::AccountKey;
use conclave_domain::model::pki::issuance::KeyDigest;
use conclave_domain::types::digest::sha256;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, DecodingKey};
use serde::Deserialize;
use serde_json::{Value, json};
use yasna::construct_der;
use yasna::models::ObjectIdentifier;

use super::problem::{malformed, problem};
use crate::error::ApiError;
use crate::wire::base64;

/// Algorithms of signatures.
const ALGORITHMS: [(&str, Algorithm); 4] = [
    ("RS256", Algorithm::RS256),
    ("ES256", Algorithm::ES256),
    ("ES384", Algorithm::ES384),
    ("EdDSA", Algorithm::EdDSA),
];
/// Algorithms of bindings.
const MACS: [(&str, hmac::Algorithm); 3] =
    [("HS256", hmac::HMAC_SHA256), ("HS384", hmac::HMAC_SHA384), ("HS512", hmac::HMAC_SHA512)];
/// Smallest RSA key.
const RSA_BYTES_MIN: usize = 256;

#[derive(Deserialize)]
struct Flattened {
    protected: String,
    #[serde(default)]
    payload: String,
    signature: String,
}

/// What a signed request says about itself.
#[derive(Debug, Default, Deserialize)]
pub struct Header {
    alg: String,
    /// The public key, if the request has no account yet.
    pub jwk: Option<Value>,
    /// The URL of the account that has signed.
    pub kid: Option<String>,
    /// The anti-replay nonce.
    pub nonce: Option<String>,
    /// The URL for which the request was signed.
    pub url: Option<String>,
}

/// A signed request whose signature is not verified yet.
pub struct Jws {
    /// The protected header.
    pub header: Header,
    /// Empty for a request that only reads.
    pub payload: Vec<u8>,
    message: String,
    signature: String,
}

/// The names of the supported signature algorithms.
pub fn algorithm_names() -> Vec<&'static str> {
    ALGORITHMS.iter().map(|(name, _)| *name).collect()
}

impl Jws {
    /// Parses a request body. The signature is not verified yet.
    pub fn parse(body: &[u8]) -> Result<Self, ApiError> {
        let flattened: Flattened = serde_json::from_slice(body).map_err(|_| {
            malformed("the request body is not a valid JWS; use the flattened JSON serialization")
        })?;
        Self::from_parts(flattened)
    }

    /// From a value inside another request.
    pub fn from_value(value: &Value) -> Result<Self, ApiError> {
        let flattened = Flattened::deserialize(value);
        Self::from_parts(flattened.map_err(|_| {
            malformed("the inner JWS is invalid; use the flattened JSON serialization")
        })?)
    }

    fn from_parts(parts: Flattened) -> Result<Self, ApiError> {
        let Flattened { protected, payload, signature } = parts;
        let decode = |text: &str| {
            base64::decode_url(text)
                .ok_or_else(|| malformed("the JWS contains invalid base64url data"))
        };
        let header: Header = serde_json::from_slice(&decode(&protected)?)
            .map_err(|_| malformed("cannot parse the JWS protected header"))?;
        if header.jwk.is_some() == header.kid.is_some() {
            return Err(malformed("the JWS header must contain exactly one of jwk and kid"));
        }
        let message = format!("{protected}.{payload}");
        Ok(Self { header, payload: decode(&payload)?, message, signature })
    }

    /// Checks the signature.
    pub fn verify(&self, key: &PublicKey) -> Result<(), ApiError> {
        let found = ALGORITHMS.iter().find(|(name, _)| *name == self.header.alg);
        let Some((_, algorithm)) = found else {
            let names = algorithm_names();
            return Err(problem(
                400,
                "badSignatureAlgorithm",
                format!(
                    "signature algorithm {:?} is not supported; use one of {}",
                    self.header.alg,
                    names.join(", ")
                ),
            ));
        };
        let is_right = jsonwebtoken::crypto::verify(
            &self.signature,
            self.message.as_bytes(),
            &key.decoding,
            *algorithm,
        );
        if is_right.unwrap_or(false) {
            return Ok(());
        }
        Err(malformed("the JWS signature is invalid"))
    }

    /// Checks the MAC of a binding.
    pub fn verify_mac(&self, key: &[u8]) -> Result<(), ApiError> {
        let algorithm = MACS.iter().find(|(name, _)| *name == self.header.alg);
        let (_, algorithm) = algorithm.ok_or_else(|| {
            malformed("the externalAccountBinding must use HS256, HS384 or HS512")
        })?;
        let tag = base64::decode_url(&self.signature).unwrap_or_default();
        let key = hmac::Key::new(*algorithm, key);
        hmac::verify(&key, self.message.as_bytes(), &tag).map_err(|_| {
            problem(
                403,
                "unauthorized",
                "the externalAccountBinding signature is invalid; check the HMAC key",
            )
        })
    }
}

/// The public key of an account.
pub struct PublicKey {
    decoding: DecodingKey,
    /// As the state has it.
    pub stored: AccountKey,
    /// The key in the form of certificates.
    pub der: Vec<u8>,
}

fn bad_key(detail: impl Into<String>) -> ApiError {
    problem(400, "badPublicKey", detail)
}

impl PublicKey {
    /// Reads a public key from a JSON Web Key.
    pub fn from_jwk(jwk: &Value) -> Result<Self, ApiError> {
        let text = |name: &str| jwk.get(name).and_then(Value::as_str).unwrap_or_default();
        let bytes = |name: &str| {
            base64::decode_url(text(name))
                .filter(|bytes| !bytes.is_empty())
                .ok_or_else(|| bad_key(format!("the JWK parameter {name} is missing or invalid")))
        };
        let (members, der): (&[&str], Vec<u8>) = match (text("kty"), text("crv")) {
            ("EC", "P-256") => {
                (&["crv", "kty", "x", "y"], ec_der(&P256, 32, &bytes("x")?, &bytes("y")?)?)
            }
            ("EC", "P-384") => {
                (&["crv", "kty", "x", "y"], ec_der(&P384, 48, &bytes("x")?, &bytes("y")?)?)
            }
            ("RSA", _) => {
                let modulus = bytes("n")?;
                if modulus.len() < RSA_BYTES_MIN {
                    return Err(bad_key("the RSA key is too short; use at least 2048 bits"));
                }
                (&["e", "kty", "n"], rsa_der(&modulus, &bytes("e")?))
            }
            ("OKP", "Ed25519") => (&["crv", "kty", "x"], ed25519_der(&bytes("x")?)),
            _ => return Err(bad_key("unsupported key type; use P-256, P-384, RSA or Ed25519")),
        };
        // Sorted by name and without spaces, as a thumbprint needs it.
        let known: BTreeMap<&str, &str> = members.iter().map(|name| (*name, text(name))).collect();
        let canonical = json!(known).to_string();
        let parsed: Jwk =
            serde_json::from_str(&canonical).map_err(|_| bad_key("cannot parse the JWK"))?;
        let decoding =
            DecodingKey::from_jwk(&parsed).map_err(|_| bad_key("cannot parse the JWK"))?;
        let thumbprint = sha256(canonical.as_bytes());
        let stored = AccountKey { jwk: canonical, thumbprint, key: KeyDigest::of(&der) };
        Ok(Self { decoding, stored, der })
    }

    /// From the state.
    pub fn from_stored(jwk: &str) -> Result<Self, ApiError> {
        let value = serde_json::from_str(jwk)
            .map_err(|error| ApiError::Internal(format!("invalid ACME account key: {error}")))?;
        Self::from_jwk(&value)
    }
}

const EC_KEY: [u64; 6] = [1, 2, 840, 10_045, 2, 1];
const P256: [u64; 7] = [1, 2, 840, 10_045, 3, 1, 7];
const P384: [u64; 5] = [1, 3, 132, 0, 34];
const RSA_KEY: [u64; 7] = [1, 2, 840, 113_549, 1, 1, 1];
const ED25519_KEY: [u64; 4] = [1, 3, 101, 112];

fn ec_der(curve: &[u64], length: usize, x: &[u8], y: &[u8]) -> Result<Vec<u8>, ApiError> {
    if x.len() != length || y.len() != length {
        return Err(bad_key("the public key coordinates have an invalid length"));
    }
    let point = [&[4], x, y].concat();
    Ok(construct_der(|writer| {
        writer.write_sequence(|writer| {
            writer.next().write_sequence(|writer| {
                writer.next().write_oid(&ObjectIdentifier::from_slice(&EC_KEY));
                writer.next().write_oid(&ObjectIdentifier::from_slice(curve));
            });
            writer.next().write_bitvec_bytes(&point, point.len() * 8);
        });
    }))
}

fn rsa_der(modulus: &[u8], exponent: &[u8]) -> Vec<u8> {
    let key = construct_der(|writer| {
        writer.write_sequence(|writer| {
            writer.next().write_bigint_bytes(modulus, true);
            writer.next().write_bigint_bytes(exponent, true);
        });
    });
    construct_der(|writer| {
        writer.write_sequence(|writer| {
            writer.next().write_sequence(|writer| {
                writer.next().write_oid(&ObjectIdentifier::from_slice(&RSA_KEY));
                writer.next().write_null();
            });
            writer.next().write_bitvec_bytes(&key, key.len() * 8);
        });
    })
}

fn ed25519_der(point: &[u8]) -> Vec<u8> {
    construct_der(|writer| {
        writer.write_sequence(|writer| {
            writer.next().write_sequence(|writer| {
                writer.next().write_oid(&ObjectIdentifier::from_slice(&ED25519_KEY));
            });
            writer.next().write_bitvec_bytes(point, point.len() * 8);
        });
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thumbprint_is_that_of_rfc_7638() {
        let modulus = "0vx7agoebGcQSuuPiLJXZptN9nndrQmbXEps2aiAFbWhM78LhWx4cbbfAAtVT86zwu1RK7aPFFxuhDR1L6tSoc_BJECP\
            ebWKRXjBZCiFV4n3oknjhMstn64tZ_2W-5JsGY4Hc5n9yBXArwl93lqt7_RN5w6Cf0h4QyQ5v-65YGjQR0_FDW2QvzqY368QQMicAtaSqz\
            s8KJZgnYb9c7d0zgdAZHzu6qMQvRL5hajrn1n91CbOpbISD08qNLyrdkt-bFTWhAI4vMQFh6WeZu0fM4lFd2NcRwr3XPksINHaQ-G_xBni\
            Iqbw0Ls1jF44-csFCur-kEgU8awapJzKnqDKgw";
        let jwk =
            json!({"kty": "RSA", "n": modulus, "e": "AQAB", "alg": "RS256", "kid": "2011-04-29"});
        let key = PublicKey::from_jwk(&jwk).unwrap_or_else(|error| panic!("{error:?}"));
        assert_eq!(
            base64::encode_url(&key.stored.thumbprint),
            "NzbLsXh8uDCcd-6MNwXF4W_7noWXFZAfHkxZsRGC9Xs"
        );
    }

    #[test]
    fn keys_have_the_form_that_certificates_have() {
        for algorithm in [&rcgen::PKCS_ECDSA_P256_SHA256, &rcgen::PKCS_ECDSA_P384_SHA384] {
            let pair = rcgen::KeyPair::generate_for(algorithm).unwrap();
            let raw = rcgen::PublicKeyData::der_bytes(&pair);
            let (x, y) = raw[1..].split_at((raw.len() - 1) / 2);
            let curve = if x.len() == 32 { "P-256" } else { "P-384" };
            let (x, y) = (base64::encode_url(x), base64::encode_url(y));
            let key = PublicKey::from_jwk(&json!({"kty": "EC", "crv": curve, "x": x, "y": y}));
            let key = key.unwrap_or_else(|error| panic!("{error:?}"));
            assert_eq!(key.der, rcgen::PublicKeyData::subject_public_key_info(&pair));
        }
        for bad in [
            json!({}),
            json!({"kty": "EC", "crv": "P-521"}),
            json!({"kty": "RSA", "n": "AQAB", "e": "AQAB"}),
        ] {
            assert!(PublicKey::from_jwk(&bad).is_err(), "{bad}");
        }
    }
}
