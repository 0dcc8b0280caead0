//! The commands and events of service CAs.

use serde::{Deserialize, Serialize};

use super::acme::command::{AcmeCommand, AcmeEvent};
use super::certificate_command::{CertificateCommand, CertificateEvent};
use super::issuance::SignedCertificate;
use super::records::{
    CaConfig, CaId, CertificateId, GenerationId, IntentionId, IssuedCertificate, LeafId,
    RevocationList, Serial, SigningMaterial,
};
use crate::types::sealed::Sealed;
use crate::types::time::{LogIndex, Timestamp};

/// The key of a certificate that the cluster keeps.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptKey {
    /// The PKCS#8 key, sealed.
    pub key: Sealed,
    /// When the certificate is due for renewal.
    pub renew_at: Timestamp,
    /// The certificate that it replaces. The command is rejected if another one has replaced that.
    pub replaces: Option<Serial>,
}

/// A change of an intention.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IntentionChange {
    /// Whether the service may call the other one.
    pub allowed: bool,
    /// A description for people.
    pub description: String,
}

/// A replicated command of a service CA.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum CaCommand {
    /// Publishes the next generation, which does not sign yet.
    PublishGeneration {
        /// The generation.
        id: GenerationId,
        /// What it will sign with.
        material: SigningMaterial,
    },
    /// Creates the CA or changes its configuration, and activates a generation if the change needs
    /// one.
    Configure {
        /// The CA.
        ca: CaId,
        /// Its trust domain, which counts only when the CA is created.
        trust_domain: String,
        /// The new configuration.
        config: CaConfig,
        /// `modified` of the configuration that the change was made from; 0 if there was none.
        based_on: LogIndex,
        /// The generation to activate.
        activate: Option<u32>,
    },
    /// Replaces the intermediate of the active generation.
    ReplaceIntermediate {
        /// The generation.
        id: GenerationId,
        /// Its revision before.
        revision: u32,
        /// The new intermediate.
        intermediate_pem: String,
        /// End of its validity.
        not_after: Timestamp,
    },
    /// Removes a generation that is not active, so that it is no longer trusted.
    RemoveGeneration {
        /// The generation.
        id: GenerationId,
        /// Whether to remove it even if certificates of it are still valid.
        force: bool,
    },
    /// Records a signed certificate, which may be handed out then.
    Issue {
        /// Its id.
        id: CertificateId,
        /// The certificate.
        certificate: SignedCertificate,
        /// Its key, if the cluster made and keeps it.
        kept_key: Option<KeptKey>,
    },
    /// Publishes the next revocation list of a generation, and revokes the certificates that it
    /// lists first.
    PublishRevocationList {
        /// The generation.
        id: GenerationId,
        /// The number of the list that it was made from; 0 if there was none.
        replaces: u64,
        /// The list.
        list: RevocationList,
        /// The newly revoked certificates, each with its reason code.
        revoked: Vec<(Serial, u8)>,
    },
    /// Records why the CA cannot sign, or that it can again.
    ReportFailure {
        /// The CA.
        ca: CaId,
        /// The error message; `None` if it can sign.
        reason: Option<String>,
    },
    /// Removes certificates from the inventory that ended long ago.
    SweepCertificates {
        /// The CA.
        ca: CaId,
    },
    /// Sets or removes an intention.
    ChangeIntention {
        /// The intention.
        id: IntentionId,
        /// Its content; `None` to remove it.
        change: Option<IntentionChange>,
    },
    /// Concerns certificates that hosts ask for or that policies declare.
    Certificate(Box<CertificateCommand>),
    /// Concerns ACME.
    Acme(Box<AcmeCommand>),
}

/// A change to a service CA.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the fields are those of the commands")]
pub enum CaEvent {
    /// A generation was published.
    GenerationPublished { id: GenerationId, material: SigningMaterial },
    /// A CA was created or configured.
    Configured { ca: CaId, trust_domain: String, config: CaConfig },
    /// A generation was activated, and the one before it retired.
    GenerationActivated { id: GenerationId },
    /// The intermediate of a generation was replaced.
    IntermediateReplaced { id: GenerationId, intermediate_pem: String, not_after: Timestamp },
    /// A generation was removed.
    GenerationRemoved { id: GenerationId },
    /// A certificate was issued. `der` is empty in events read from history.
    CertificateIssued {
        id: CertificateId,
        certificate: IssuedCertificate,
        der: Vec<u8>,
        leaf: Option<(LeafId, KeptKey, u32)>,
    },
    /// A revocation list was published, and certificates were revoked.
    RevocationListPublished { id: GenerationId, list: RevocationList, revoked: Vec<(Serial, u8)> },
    /// A CA stopped or resumed signing.
    FailureReported { ca: CaId, reason: Option<String> },
    /// Certificates that ended long ago were removed.
    CertificatesSwept { ca: CaId, serials: Vec<Serial> },
    /// An intention was set or removed.
    IntentionChanged { id: IntentionId, change: Option<IntentionChange> },
    /// Concerns certificates that hosts ask for or that policies declare.
    Certificate(CertificateEvent),
    /// Concerns ACME.
    Acme(AcmeEvent),
}

impl CaEvent {
    /// The event for history, which has no ciphertext and does not repeat the inventory.
    #[must_use]
    pub fn without_ciphertext(&self) -> Self {
        let mut event = self.clone();
        match &mut event {
            Self::GenerationPublished { material, .. } => material.key = Sealed(Vec::new()),
            Self::Configured { config, .. } => config.sealed_settings = Sealed(Vec::new()),
            Self::CertificateIssued { der, leaf, .. } => {
                der.clear();
                if let Some((_, kept, _)) = leaf {
                    kept.key = Sealed(Vec::new());
                }
            }
            Self::RevocationListPublished { list, .. } => list.der.clear(),
            Self::Certificate(event) => event.without_ciphertext(),
            Self::Acme(event) => event.without_ciphertext(),
            Self::GenerationActivated { .. }
            | Self::IntermediateReplaced { .. }
            | Self::GenerationRemoved { .. }
            | Self::FailureReported { .. }
            | Self::CertificatesSwept { .. }
            | Self::IntentionChanged { .. } => {}
        }
        event
    }
}
