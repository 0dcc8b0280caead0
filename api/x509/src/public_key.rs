//! Public keys, as they appear in certificates and CSRs.

use std::collections::BTreeMap;

use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use conclave_domain::rules::pki::policy::profile::KeyType;
use rustls_pki_types::alg_id;
use x509_parser::asn1_rs::{Any, BitString, FromDer as _};
use x509_parser::public_key::RSAPublicKey;

use crate::pem;

/// A `SubjectPublicKeyInfo` structure.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PublicKey {
    der: Vec<u8>,
    /// The contents of its `AlgorithmIdentifier`.
    pub(crate) algorithm: Vec<u8>,
    pub(crate) bits: Vec<u8>,
}

/// The numbers of a public key, big-endian, as JSON Web Keys contain them.
#[derive(Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields have their names from RFC 7518")]
pub enum PublicKeyParts<'a> {
    /// A point on a NIST curve.
    Ec { curve: &'static str, x: &'a [u8], y: &'a [u8] },
    /// An RSA key.
    Rsa { n: &'a [u8], e: &'a [u8] },
}

impl PublicKeyParts<'_> {
    /// The members of the JSON Web Key.
    pub fn to_jwk(&self) -> BTreeMap<&'static str, String> {
        let encode = |number: &[u8]| URL_SAFE_NO_PAD.encode(number);
        match *self {
            Self::Ec { curve, x, y } => [
                ("kty", "EC".to_owned()),
                ("crv", curve.to_owned()),
                ("x", encode(x)),
                ("y", encode(y)),
            ]
            .into(),
            Self::Rsa { n, e } => {
                [("kty", "RSA".to_owned()), ("n", encode(n)), ("e", encode(e))].into()
            }
        }
    }
}

impl PublicKey {
    /// Reads the first `PUBLIC KEY` block of a text.
    pub fn from_pem(text: &str) -> Option<Self> {
        Self::from_der(pem::readable_blocks(text, "PUBLIC KEY").first()?)
    }

    /// Reads a `SubjectPublicKeyInfo` structure with a key of any type.
    pub fn from_der(der: &[u8]) -> Option<Self> {
        let (_, info) = Any::from_der(der).ok()?;
        let (rest, algorithm) = Any::from_der(info.data).ok()?;
        let (_, bits) = BitString::from_der(rest).ok()?;
        Some(Self {
            der: der.to_vec(),
            algorithm: algorithm.data.to_vec(),
            bits: bits.data.to_vec(),
        })
    }

    /// The `SubjectPublicKeyInfo` structure.
    pub fn der(&self) -> &[u8] {
        &self.der
    }

    /// The key without its algorithm.
    pub fn bits(&self) -> &[u8] {
        &self.bits
    }

    /// The type of the key; `None` if it is not supported.
    pub fn key_type(&self) -> Option<KeyType> {
        let known = [
            (alg_id::ECDSA_P256, KeyType::EcP256),
            (alg_id::ECDSA_P384, KeyType::EcP384),
            (alg_id::ECDSA_P521, KeyType::EcP521),
            (alg_id::ED25519, KeyType::Ed25519),
        ];
        if let Some((_, kind)) = known.into_iter().find(|(id, _)| **id == *self.algorithm) {
            return Some(kind);
        }
        let (modulus, _) = self.rsa_numbers()?;
        let bits = modulus.len() * 8 - modulus.first()?.leading_zeros() as usize;
        Some(KeyType::Rsa(u16::try_from(bits).unwrap_or(u16::MAX)))
    }

    /// The numbers of an EC or RSA key.
    pub fn parts(&self) -> Option<PublicKeyParts<'_>> {
        let curve = match self.key_type()? {
            KeyType::EcP256 => "P-256",
            KeyType::EcP384 => "P-384",
            KeyType::EcP521 => "P-521",
            KeyType::Rsa(_) => {
                return self.rsa_numbers().map(|(n, e)| PublicKeyParts::Rsa { n, e });
            }
            KeyType::Ed25519 => return None,
        };
        // The first byte marks an uncompressed point.
        let point = self.bits.strip_prefix(&[4])?;
        let (x, y) = point.split_at(point.len() / 2);
        Some(PublicKeyParts::Ec { curve, x, y })
    }

    /// The key identifier in the certificates that this crate writes.
    pub(crate) fn identifier(&self) -> Vec<u8> {
        digest(&SHA256, &self.der).as_ref().to_vec()
    }

    fn rsa_numbers(&self) -> Option<(&[u8], &[u8])> {
        fn significant(number: &[u8]) -> &[u8] {
            &number[number.iter().take_while(|byte| **byte == 0).count()..]
        }
        if *alg_id::RSA_ENCRYPTION != *self.algorithm {
            return None;
        }
        let (_, key) = RSAPublicKey::from_der(&self.bits).ok()?;
        Some((significant(key.modulus), significant(key.exponent)))
    }
}
