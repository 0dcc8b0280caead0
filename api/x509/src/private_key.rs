//! Private keys: generating them, signing with them, and their encodings.

use aws_lc_rs::encoding::{AsDer as _, EcPrivateKeyRfc5915Der, Pkcs8V1Der, PublicKeyX509Der};
use aws_lc_rs::error::Unspecified;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::rsa::KeySize;
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_ASN1_SIGNING, ECDSA_P384_SHA384_ASN1_SIGNING, ECDSA_P521_SHA512_ASN1_SIGNING,
    EcdsaKeyPair, EcdsaSigningAlgorithm, Ed25519KeyPair, KeyPair as _, RSA_PKCS1_SHA256,
    RsaKeyPair,
};
use conclave_domain::rules::pki::policy::profile::KeyType;
use rustls_pki_types::{AlgorithmIdentifier, PrivateKeyDer, alg_id};
use x509_parser::asn1_rs::{Any, FromDer as _};
use zeroize::Zeroizing;

use crate::pem::{self, ReadError};
use crate::public_key::PublicKey;

static CURVES: [(KeyType, &EcdsaSigningAlgorithm); 3] = [
    (KeyType::EcP256, &ECDSA_P256_SHA256_ASN1_SIGNING),
    (KeyType::EcP384, &ECDSA_P384_SHA384_ASN1_SIGNING),
    (KeyType::EcP521, &ECDSA_P521_SHA512_ASN1_SIGNING),
];

enum Pair {
    Ecdsa(EcdsaKeyPair),
    Rsa(RsaKeyPair),
    Ed25519(Ed25519KeyPair),
}

/// A private key of a supported type.
pub struct PrivateKey {
    pair: Pair,
    public_key: PublicKey,
    key_type: KeyType,
    pkcs8: Zeroizing<Vec<u8>>,
}

impl std::fmt::Debug for PrivateKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "PrivateKey({})", self.key_type)
    }
}

impl PrivateKey {
    /// Generates a key. An RSA key can take seconds.
    ///
    /// # Errors
    /// If the system provides no randomness.
    pub fn generate(key_type: KeyType) -> Result<Self, Unspecified> {
        Self::new(match key_type {
            KeyType::Ed25519 => Pair::Ed25519(Ed25519KeyPair::generate()?),
            KeyType::Rsa(..3072) => Pair::Rsa(RsaKeyPair::generate(KeySize::Rsa2048)?),
            KeyType::Rsa(3072..4096) => Pair::Rsa(RsaKeyPair::generate(KeySize::Rsa3072)?),
            KeyType::Rsa(_) => Pair::Rsa(RsaKeyPair::generate(KeySize::Rsa4096)?),
            KeyType::EcP256 | KeyType::EcP384 | KeyType::EcP521 => {
                let (_, curve) =
                    CURVES.iter().find(|(kind, _)| *kind == key_type).ok_or(Unspecified)?;
                Pair::Ecdsa(EcdsaKeyPair::generate(curve)?)
            }
        })
    }

    /// Reads PKCS #8, SEC 1 or PKCS #1.
    pub(crate) fn from_der(der: &[u8]) -> Result<Self, ReadError> {
        let ecdsa = || {
            CURVES.iter().find_map(|(_, curve)| EcdsaKeyPair::from_private_key_der(curve, der).ok())
        };
        let rsa = || RsaKeyPair::from_pkcs8(der).or_else(|_| RsaKeyPair::from_der(der)).ok();
        let ed25519 = || Ed25519KeyPair::from_pkcs8_maybe_unchecked(der).ok();
        let pair = ecdsa()
            .map(Pair::Ecdsa)
            .or_else(|| rsa().map(Pair::Rsa))
            .or_else(|| ed25519().map(Pair::Ed25519));
        pair.and_then(|pair| Self::new(pair).ok()).ok_or_else(|| {
            let text = "the private key is damaged or of an unsupported type; use P-256, P-384, P-521, \
                        or RSA with at least 2048 bits";
            ReadError::Unexpected(text.to_owned())
        })
    }

    fn new(pair: Pair) -> Result<Self, Unspecified> {
        let (public, pkcs8): (PublicKeyX509Der<'_>, Vec<u8>) = match &pair {
            Pair::Ecdsa(pair) => {
                (pair.public_key().as_der()?, pair.to_pkcs8v1()?.as_ref().to_vec())
            }
            Pair::Ed25519(pair) => {
                (pair.public_key().as_der()?, pair.to_pkcs8v1()?.as_ref().to_vec())
            }
            Pair::Rsa(pair) => {
                let private: Pkcs8V1Der<'_> = pair.as_der()?;
                (pair.public_key().as_der()?, private.as_ref().to_vec())
            }
        };
        let pkcs8 = Zeroizing::new(pkcs8);
        let public_key = PublicKey::from_der(public.as_ref()).ok_or(Unspecified)?;
        let key_type = public_key.key_type().ok_or(Unspecified)?;
        Ok(Self { pair, public_key, key_type, pkcs8 })
    }

    /// Its public key.
    pub fn public_key(&self) -> &PublicKey {
        &self.public_key
    }

    /// Its type.
    pub fn key_type(&self) -> KeyType {
        self.key_type
    }

    /// The key in the type that rustls uses.
    pub fn to_rustls(&self) -> PrivateKeyDer<'static> {
        PrivateKeyDer::Pkcs8(self.pkcs8.to_vec().into())
    }

    /// The key in PKCS #8, as PEM.
    pub fn to_pem(&self) -> Zeroizing<String> {
        pem::encode_secret("PRIVATE KEY", &self.pkcs8)
    }

    /// The key in SEC 1 or PKCS #1, as PEM. Ed25519 has only PKCS #8.
    ///
    /// # Errors
    /// If the key cannot be encoded.
    pub fn to_traditional_pem(&self) -> Result<Zeroizing<String>, Unspecified> {
        match &self.pair {
            Pair::Ecdsa(pair) => {
                let der: EcPrivateKeyRfc5915Der<'_> = pair.private_key().as_der()?;
                Ok(pem::encode_secret("EC PRIVATE KEY", der.as_ref()))
            }
            Pair::Rsa(_) => {
                // PKCS #8 consists of a version, an algorithm, and the key in PKCS #1.
                let parse = |der| Any::from_der(der).map_err(|_| Unspecified);
                let (_, info) = parse(&self.pkcs8)?;
                let (_, key) = parse(parse(parse(info.data)?.0)?.0)?;
                Ok(pem::encode_secret("RSA PRIVATE KEY", key.data))
            }
            Pair::Ed25519(_) => Ok(self.to_pem()),
        }
    }

    pub(crate) fn signature_algorithm(&self) -> AlgorithmIdentifier {
        match self.key_type {
            KeyType::EcP256 => alg_id::ECDSA_SHA256,
            KeyType::EcP384 => alg_id::ECDSA_SHA384,
            KeyType::EcP521 => alg_id::ECDSA_SHA512,
            KeyType::Rsa(_) => alg_id::RSA_PKCS1_SHA256,
            KeyType::Ed25519 => alg_id::ED25519,
        }
    }

    pub(crate) fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Unspecified> {
        match &self.pair {
            Pair::Ecdsa(pair) => Ok(pair.sign(&SystemRandom::new(), message)?.as_ref().to_vec()),
            Pair::Ed25519(pair) => Ok(pair.try_sign(message)?.as_ref().to_vec()),
            Pair::Rsa(pair) => {
                let mut signature = vec![0; pair.public_modulus_len()];
                pair.sign(&RSA_PKCS1_SHA256, &SystemRandom::new(), message, &mut signature)?;
                Ok(signature)
            }
        }
    }
}
