//! What is recorded about certificates that hosts ask for and that policies declare, beside the
//! inventory: how each was requested, what a declaration has got, and the keys for tokens of
//! workloads.

use aws_lc_rs::digest::{SHA256, digest as sha256};
use serde::{Deserialize, Serialize};

use super::records::{CaFailure, CaId, CertificateId, Serial};
use crate::types::sealed::Sealed;
use crate::types::time::{LogIndex, Timestamp};

/// How a certificate was requested.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Protocol {
    /// Conjur's signing route.
    Conjur,
    /// The API of Vault.
    Vault,
    /// ACME.
    Acme,
    /// A policy declares it.
    Policy,
    /// It was shown to the cluster, which did not know it, to be revoked.
    Shown,
}

impl Protocol {
    /// Its name in documents.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Conjur => "conjur",
            Self::Vault => "vault",
            Self::Acme => "acme",
            Self::Policy => "policy",
            Self::Shown => "shown",
        }
    }
}

/// The first half of the SHA-256 of a public key (`SubjectPublicKeyInfo`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct KeyDigest(pub [u8; 16]);

impl KeyDigest {
    /// The digest of a key in DER.
    pub fn of(public_key: &[u8]) -> Self {
        let mut digest = [0; 16];
        digest.copy_from_slice(&sha256(&SHA256, public_key).as_ref()[..16]);
        Self(digest)
    }
}

/// A certificate that was signed and shall be handed out.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedCertificate {
    /// The generation that signed it, and that generation's revision.
    pub signed_by: (u32, u32),
    /// Its profile.
    pub profile: String,
    /// Its subject alternative names.
    pub names: Vec<String>,
    /// Start of its validity.
    pub not_before: Timestamp,
    /// End of its validity.
    pub not_after: Timestamp,
    /// The certificate.
    #[serde(with = "crate::types::codec::bytes")]
    pub der: Vec<u8>,
}

/// How a certificate was issued.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Issuance {
    /// How it was requested.
    pub protocol: Protocol,
    /// Its key.
    pub key: KeyDigest,
    /// The certificate that it replaces.
    pub replaces: Option<Serial>,
}

/// A certificate that a policy declares, by the policy's id.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Declaration {
    /// What was issued last.
    pub current: Option<DeclaredCertificate>,
    /// Why nothing can be issued at the moment.
    pub failure: Option<CaFailure>,
}

/// The newest certificate of a declaration.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeclaredCertificate {
    /// The certificate.
    pub id: CertificateId,
    /// The generation that signed it.
    pub generation: u32,
    /// A digest of what the policy said when it was issued.
    pub settings: [u8; 16],
    /// A digest of the roots beside it.
    pub roots: [u8; 16],
    /// The version of its variables.
    pub version: u32,
    /// When it is due for renewal.
    pub renew_at: Timestamp,
    /// When that version of the variables was written.
    pub written_at: Timestamp,
    /// The log index at which it was.
    pub written: LogIndex,
}

/// Identifies a key that signs tokens of workloads.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct JwtKeyId {
    /// The CA.
    pub ca: CaId,
    /// Counts from 1.
    pub number: u32,
}

impl JwtKeyId {
    /// The label with which it is sealed.
    pub fn key_label(&self) -> String {
        format!("key for tokens of the service CA {}, number {}", self.ca, self.number)
    }
}

/// A key that signs tokens of workloads, and nothing else.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JwtKey {
    /// The public key: a point on P-256, not compressed.
    pub public_key: Vec<u8>,
    /// The PKCS#8 key, sealed.
    pub key: Sealed,
    /// From when on it signs. It is in the bundle before.
    pub signs_since: Timestamp,
    /// Log index at which it was created.
    pub created: LogIndex,
}

/// A CA's signing request to another CA, until that has signed it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SigningRequest {
    /// The request.
    pub pem: String,
    /// Its PKCS#8 key, sealed.
    pub key: Sealed,
    /// When it was made.
    pub created_at: Timestamp,
}
