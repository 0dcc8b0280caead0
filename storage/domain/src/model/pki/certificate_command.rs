//! The commands and events of certificates that hosts ask for or that policies declare.

use serde::{Deserialize, Serialize};

use super::acme::command::Nonce;
use super::acme::records::AcmeId;
use super::issuance::{Declaration, Issuance, JwtKey, JwtKeyId, SignedCertificate, SigningRequest};
use super::kinds::CertificateUsage;
use super::records::{CaId, CertificateId, IssuedCertificate, Serial};
use crate::types::id::ResourceId;
use crate::types::sealed::Sealed;
use crate::types::time::Timestamp;

/// A new value of a variable that belongs to a declared certificate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeclaredValue {
    /// The variable.
    pub variable: ResourceId,
    /// The value.
    pub value: Sealed,
    /// Its fingerprint.
    pub fingerprint: [u8; 16],
}

/// What a declaration is given.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeclaredMaterial {
    /// The values of its variables.
    pub values: Vec<DeclaredValue>,
    /// A digest of what the policy says.
    pub settings: [u8; 16],
    /// A digest of the roots.
    pub roots: [u8; 16],
    /// When the certificate is due for renewal.
    pub renew_at: Timestamp,
}

/// A command about such certificates.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum CertificateCommand {
    /// Records a signed certificate for the host that asked, which may be handed out then.
    Issue {
        /// Its id.
        id: CertificateId,
        /// The certificate.
        certificate: SignedCertificate,
        /// How it was requested.
        issuance: Issuance,
        /// What it may be used for.
        usage: CertificateUsage,
        /// Whether its key was made for the host, which needs another privilege.
        has_new_key: bool,
        /// The ACME order that it completes, and the request's nonce.
        order: Option<(AcmeId, Nonce)>,
    },
    /// Records a signed certificate that a policy declares, and writes its variables.
    IssueDeclared {
        /// The policy.
        policy: ResourceId,
        /// Its id.
        id: CertificateId,
        /// The certificate.
        certificate: SignedCertificate,
        /// How it was requested.
        issuance: Issuance,
        /// What it may be used for.
        usage: CertificateUsage,
        /// The variables.
        material: DeclaredMaterial,
    },
    /// Writes other roots beside a declared certificate, as a version of its variables.
    WriteRoots {
        /// The policy.
        policy: ResourceId,
        /// The certificate that it has.
        serial: Serial,
        /// The variables.
        material: DeclaredMaterial,
    },
    /// Records why a declared certificate cannot be issued.
    ReportDeclaration {
        /// The policy.
        policy: ResourceId,
        /// The error message.
        reason: String,
    },
    /// Makes a declared certificate due for renewal.
    RenewDeclaration {
        /// The policy.
        policy: ResourceId,
    },
    /// Forgets a declaration that policy no longer has.
    ForgetDeclaration {
        /// The policy.
        policy: ResourceId,
    },
    /// Records a certificate that the CA has signed and does not know, so that it can be revoked.
    RecordShown {
        /// Its id.
        id: CertificateId,
        /// The certificate.
        certificate: SignedCertificate,
        /// Its key.
        issuance: Issuance,
    },
    /// Removes certificates from the inventory that ended before a time.
    Sweep {
        /// The CA.
        ca: CaId,
        /// The time.
        before: Timestamp,
    },
    /// Adds a key for tokens of workloads.
    AddJwtKey {
        /// Its id.
        id: JwtKeyId,
        /// The key.
        key: JwtKey,
    },
    /// Removes a key whose last token has ended.
    RemoveJwtKey {
        /// Its id.
        id: JwtKeyId,
    },
    /// Keeps the key of a signing request to another CA; `None` to drop it.
    SetSigningRequest {
        /// The CA.
        ca: CaId,
        /// The request.
        request: Option<SigningRequest>,
    },
    /// Removes a CA that policy no longer has, once its last certificate has ended.
    RemoveCa {
        /// The CA.
        ca: CaId,
    },
}

/// A change of such certificates.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the fields are those of the commands")]
pub enum CertificateEvent {
    /// A certificate was issued. `der` is empty in events read from history.
    Issued { id: CertificateId, certificate: IssuedCertificate, issuance: Issuance, der: Vec<u8> },
    /// A declaration was changed or forgotten.
    DeclarationSet { policy: ResourceId, declaration: Option<Declaration> },
    /// A key for tokens of workloads was added or removed.
    JwtKeySet { id: JwtKeyId, key: Option<JwtKey> },
    /// A signing request was made or dropped.
    SigningRequestSet { ca: CaId, request: Option<SigningRequest> },
    /// A CA was removed.
    CaRemoved { ca: CaId },
}

impl CertificateEvent {
    /// The event without ciphertext, and without what the inventory has.
    pub(crate) fn without_ciphertext(&mut self) {
        match self {
            Self::Issued { der, .. } => der.clear(),
            Self::JwtKeySet { key: Some(key), .. } => key.key = Sealed(Vec::new()),
            Self::SigningRequestSet { request: Some(request), .. } => {
                request.key = Sealed(Vec::new());
            }
            Self::DeclarationSet { .. }
            | Self::JwtKeySet { key: None, .. }
            | Self::SigningRequestSet { request: None, .. }
            | Self::CaRemoved { .. } => {}
        }
    }
}
