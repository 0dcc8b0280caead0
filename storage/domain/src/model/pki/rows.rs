//! The rows of service CAs, their keys in the database, and where sealed values are.

use serde::{Deserialize, Serialize};

use super::acme::records::{AcmeAccount, AcmeBinding, AcmeId, AcmeOrder, SpentId};
use super::issuance::{Declaration, Issuance, JwtKey, JwtKeyId, SigningRequest};
use super::records::{
    CaGeneration, CaId, CertificateId, GenerationId, Intention, IntentionId, IssuedCertificate,
    Leaf, LeafId, RevocationList, ServiceCa,
};
use crate::types::id::ResourceId;
use crate::types::time::Timestamp;

/// A row of a service CA with its key.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields are the records above and their keys")]
pub enum CaRow {
    Ca(CaId, ServiceCa),
    Generation(GenerationId, CaGeneration),
    Certificate(CertificateId, IssuedCertificate),
    /// The DER of a certificate. Stored on disk only.
    CertificateDer(CertificateId, Vec<u8>),
    Leaf(LeafId, Leaf),
    RevocationList(GenerationId, RevocationList),
    Intention(IntentionId, Intention),
    Issuance(CertificateId, Issuance),
    Declaration(ResourceId, Declaration),
    JwtKey(JwtKeyId, JwtKey),
    SigningRequest(CaId, SigningRequest),
    AcmeBinding(AcmeId, AcmeBinding),
    AcmeAccount(AcmeId, AcmeAccount),
    AcmeOrder(AcmeId, AcmeOrder),
    Spent(SpentId, Timestamp),
}

/// Key of a row of a service CA.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
#[expect(missing_docs, reason = "the fields are the keys of the rows of the same name")]
pub enum CaRowKey {
    Ca(CaId),
    Generation(GenerationId),
    Certificate(CertificateId),
    CertificateDer(CertificateId),
    Leaf(LeafId),
    RevocationList(GenerationId),
    Intention(IntentionId),
    Issuance(CertificateId),
    Declaration(ResourceId),
    JwtKey(JwtKeyId),
    SigningRequest(CaId),
    AcmeBinding(AcmeId),
    AcmeAccount(AcmeId),
    AcmeOrder(AcmeId),
    Spent(SpentId),
}

impl CaRow {
    /// The key of this row.
    pub fn key(&self) -> CaRowKey {
        match self {
            Self::Ca(id, _) => CaRowKey::Ca(id.clone()),
            Self::Generation(id, _) => CaRowKey::Generation(id.clone()),
            Self::Certificate(id, _) => CaRowKey::Certificate(id.clone()),
            Self::CertificateDer(id, _) => CaRowKey::CertificateDer(id.clone()),
            Self::Leaf(id, _) => CaRowKey::Leaf(id.clone()),
            Self::RevocationList(id, _) => CaRowKey::RevocationList(id.clone()),
            Self::Intention(id, _) => CaRowKey::Intention(id.clone()),
            Self::Issuance(id, _) => CaRowKey::Issuance(id.clone()),
            Self::Declaration(policy, _) => CaRowKey::Declaration(policy.clone()),
            Self::JwtKey(id, _) => CaRowKey::JwtKey(id.clone()),
            Self::SigningRequest(id, _) => CaRowKey::SigningRequest(id.clone()),
            Self::AcmeBinding(id, _) => CaRowKey::AcmeBinding(id.clone()),
            Self::AcmeAccount(id, _) => CaRowKey::AcmeAccount(id.clone()),
            Self::AcmeOrder(id, _) => CaRowKey::AcmeOrder(id.clone()),
            Self::Spent(id, _) => CaRowKey::Spent(id.clone()),
        }
    }
}

/// A sealed value of a service CA.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum CaSecret {
    /// The secret settings of a CA.
    Settings(CaId),
    /// The key of a generation.
    GenerationKey(GenerationId),
    /// The key of a certificate that the cluster keeps.
    LeafKey(LeafId),
    /// A key that signs tokens of workloads.
    JwtKey(JwtKeyId),
    /// The key of a signing request to another CA.
    RequestKey(CaId),
    /// The key of an ACME binding.
    BindingKey(AcmeId),
}

impl CaSecret {
    /// The label with which it is sealed.
    pub fn seal_label(&self) -> String {
        match self {
            Self::Settings(id) => id.settings_label(),
            Self::GenerationKey(id) => id.key_label(),
            Self::LeafKey(id) => id.key_label(),
            Self::JwtKey(id) => id.key_label(),
            Self::RequestKey(id) => format!("key of the signing request of the service CA {id}"),
            Self::BindingKey(id) => id.binding_label(),
        }
    }
}
