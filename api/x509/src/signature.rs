//! Verifies the signatures of certificates and CSRs, with the algorithms of webpki.

use aws_lc_rs::signature::{
    ECDSA_P256_SHA1_ASN1, RSA_PKCS1_1024_8192_SHA1_FOR_LEGACY_USE_ONLY, UnparsedPublicKey,
    VerificationAlgorithm,
};
use conclave_domain::rules::pki::policy::profile::KeyType;
use x509_parser::asn1_rs::{Any, BitString, FromDer as _, Oid};
use x509_parser::objects::{oid_registry, oid2sn};

use crate::public_key::PublicKey;

/// The sizes of RSA keys that are supported.
pub(crate) const RSA_BITS: std::ops::RangeInclusive<u16> = 2048..=8192;

/// The OID of DSA keys, as DER.
const DSA: &[u8] = b"\x06\x07\x2a\x86\x48\xce\x38\x04\x01";

/// Why a signature is not accepted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SignatureError {
    /// The key has not made this signature.
    #[error("the signature is invalid")]
    Invalid,
    /// The signature is correct, but its hash function is broken.
    #[error("it is signed with SHA-1, which clients reject; have it signed with SHA-256")]
    Insecure,
    /// The signature cannot be checked, so it may be correct.
    #[error(
        "its signature uses {0}, which is not supported; use ECDSA (P-256, P-384 or P-521), RSA \
         (2048 to 8192 bits) or Ed25519, with SHA-256, SHA-384 or SHA-512"
    )]
    Unsupported(String),
}

/// The parts that certificates, CSRs and CRLs have in common.
pub(crate) struct Signed<'a> {
    pub(crate) message: &'a [u8],
    /// The contents of the `AlgorithmIdentifier`.
    algorithm: &'a [u8],
    signature: BitString<'a>,
}

impl<'a> Signed<'a> {
    pub(crate) fn parse(der: &'a [u8]) -> Option<Self> {
        let (_, whole) = Any::from_der(der).ok()?;
        let (rest, _) = Any::from_der(whole.data).ok()?;
        let message = &whole.data[..whole.data.len() - rest.len()];
        let (rest, algorithm) = Any::from_der(rest).ok()?;
        let (_, signature) = BitString::from_der(rest).ok()?;
        Some(Self { message, algorithm: algorithm.data, signature })
    }
}

/// Verifies that `key` has signed a certificate, CSR or CRL.
pub(crate) fn verify(der: &[u8], key: &PublicKey) -> Result<(), SignatureError> {
    let Signed { message, algorithm, signature } =
        Signed::parse(der).ok_or(SignatureError::Invalid)?;
    let key_type = key.key_type().ok_or_else(|| {
        let kind =
            if key.algorithm.starts_with(DSA) { "a DSA key" } else { "an unknown type of key" };
        SignatureError::Unsupported(kind.to_owned())
    })?;
    let (_, oid) = Oid::from_der(algorithm).map_err(|_| SignatureError::Invalid)?;
    if let Some(legacy) = sha1_algorithm(&oid, key_type) {
        let verified = UnparsedPublicKey::new(legacy, &key.bits).verify(message, &signature.data);
        return Err(verified.map_or(SignatureError::Invalid, |()| SignatureError::Insecure));
    }
    let mut candidates = webpki::ALL_VERIFICATION_ALGS
        .iter()
        .filter(|one| *one.signature_alg_id() == *algorithm)
        .peekable();
    if candidates.peek().is_none() {
        let name = oid2sn(&oid, oid_registry()).map_or_else(|_| oid.to_id_string(), str::to_owned);
        // The only parameters in use are those of RSASSA-PSS, whose salt must be as long as the hash.
        let has_parameters = algorithm.len() > oid.as_bytes().len() + 4;
        let suffix = if has_parameters {
            " with a salt length other than that of the hash (rsa_pss_saltlen:digest)"
        } else {
            ""
        };
        return Err(SignatureError::Unsupported(format!("the algorithm {name}{suffix}")));
    }
    if let KeyType::Rsa(bits) = key_type
        && !RSA_BITS.contains(&bits)
    {
        return Err(SignatureError::Unsupported(format!("an RSA key of {bits} bits")));
    }
    let found = candidates.find(|one| *one.public_key_alg_id() == *key.algorithm);
    let found = found.ok_or(SignatureError::Invalid)?;
    found.verify_signature(&key.bits, message, &signature.data).map_err(|_| SignatureError::Invalid)
}

fn sha1_algorithm(oid: &Oid<'_>, key_type: KeyType) -> Option<&'static dyn VerificationAlgorithm> {
    const WITH_RSA: [&[u8]; 2] = [b"\x2a\x86\x48\x86\xf7\x0d\x01\x01\x05", b"\x2b\x0e\x03\x02\x1d"];
    const WITH_ECDSA: &[u8] = b"\x2a\x86\x48\xce\x3d\x04\x01";
    if WITH_RSA.contains(&oid.as_bytes()) {
        Some(&RSA_PKCS1_1024_8192_SHA1_FOR_LEGACY_USE_ONLY)
    } else if oid.as_bytes() == WITH_ECDSA && key_type == KeyType::EcP256 {
        Some(&ECDSA_P256_SHA1_ASN1)
    } else {
        None
    }
}
