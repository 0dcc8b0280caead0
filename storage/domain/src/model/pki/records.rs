//! The rows of service CAs and their keys. Private keys and secret settings are sealed.

use serde::{Deserialize, Serialize};

use crate::types::id::{AccountName, IdError, ResourceId, ResourceKind, RoleId};
use crate::types::sealed::Sealed;
use crate::types::time::{LogIndex, Timestamp};

/// The name of the root that the CAs of an account share.
pub const ROOT: &str = "root";
/// The name of the CA of the service mesh.
const MESH: &str = "connect";
/// Names that policy cannot give to a CA, because they are in use or are parts of Vault's paths.
pub const RESERVED_CAS: [&str; 5] = ["sys", "auth", "agent", MESH, ROOT];
/// Follows the name of a CA in the name of its own root.
const OWN_ROOT_SUFFIX: &str = ":root";

/// Identifies a CA.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct CaId {
    /// The account whose policy gives rights on it.
    pub account: AccountName,
    /// Its name in the account.
    pub name: String,
}

impl CaId {
    /// The webservice that gives rights on the CA.
    ///
    /// # Errors
    /// When the name is too long for an id.
    pub fn resource(&self) -> Result<ResourceId, IdError> {
        let name = self.name.strip_suffix(OWN_ROOT_SUFFIX).unwrap_or(&self.name);
        let id = format!("conjur/{name}/ca");
        ResourceId::new(self.account.clone(), ResourceKind::Webservice, &id)
    }

    /// The webservice that gives rights on one profile.
    ///
    /// # Errors
    /// When the names are too long for an id.
    pub fn profile_resource(&self, profile: &str) -> Result<ResourceId, IdError> {
        let id = format!("conjur/{}/ca/{profile}", self.name);
        ResourceId::new(self.account.clone(), ResourceKind::Webservice, &id)
    }

    /// The CA whose webservice this is, or would be.
    pub fn of_webservice(id: &ResourceId) -> Option<Self> {
        let name = id.identifier().strip_prefix("conjur/")?.strip_suffix("/ca")?;
        let is_ca = id.kind() == ResourceKind::Webservice && !name.is_empty();
        is_ca.then(|| Self { account: id.account().clone(), name: name.to_owned() })
    }

    /// The CA of the service mesh in an account.
    pub fn mesh(account: AccountName) -> Self {
        Self { account, name: MESH.to_owned() }
    }

    /// The root that the CAs of its account share.
    #[must_use]
    pub fn shared_root(&self) -> Self {
        Self { account: self.account.clone(), name: ROOT.to_owned() }
    }

    /// The root that it has with `ca/root: own`. The privileges on a CA also apply to this root.
    #[must_use]
    pub fn own_root(&self) -> Self {
        Self { account: self.account.clone(), name: format!("{}{OWN_ROOT_SUFFIX}", self.name) }
    }

    /// If this is the own root of a CA, that CA.
    pub fn owner(&self) -> Option<Self> {
        let name = self.name.strip_suffix(OWN_ROOT_SUFFIX)?;
        Some(Self { account: self.account.clone(), name: name.to_owned() })
    }

    /// Whether it is the CA of the service mesh.
    pub fn is_mesh(&self) -> bool {
        self.name == MESH
    }

    /// Whether it is a shared or own root, which signs only other CAs.
    pub fn is_root(&self) -> bool {
        self.name == ROOT || self.name.ends_with(OWN_ROOT_SUFFIX)
    }

    /// Whether policy cannot declare a CA with its name.
    pub fn is_reserved(&self) -> bool {
        self.is_root() || RESERVED_CAS.contains(&self.name.as_str())
    }

    /// The label with which its secret settings are sealed.
    pub fn settings_label(&self) -> String {
        format!("settings of the service CA {self}")
    }
}

impl std::fmt::Display for CaId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.account, self.name)
    }
}

/// Identifies a generation of a CA.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct GenerationId {
    /// The CA.
    pub ca: CaId,
    /// Counts from 1.
    pub number: u32,
}

impl GenerationId {
    /// The label with which its private key is sealed.
    pub fn key_label(&self) -> String {
        format!("key of the service CA {}, generation {}", self.ca, self.number)
    }
}

/// A serial number: big-endian, with zeros in front.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Serial(pub [u8; 20]);

impl Serial {
    /// From big-endian bytes; `None` when there are more than a certificate may have.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let first = bytes.iter().position(|byte| *byte != 0).unwrap_or(bytes.len());
        let mut serial = [0; 20];
        let start = serial.len().checked_sub(bytes.len() - first)?;
        serial[start..].copy_from_slice(&bytes[first..]);
        Some(Self(serial))
    }

    /// Its bytes without the zeros in front; one zero for the number 0.
    pub fn significant(&self) -> &[u8] {
        let first = self.0.iter().position(|byte| *byte != 0).unwrap_or(self.0.len() - 1);
        &self.0[first..]
    }
}

/// Hex pairs separated by colons.
impl std::fmt::Display for Serial {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        for (at, byte) in self.significant().iter().enumerate() {
            write!(f, "{}{byte:02x}", if at == 0 { "" } else { ":" })?;
        }
        Ok(())
    }
}

impl std::fmt::Debug for Serial {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Display::fmt(self, f)
    }
}

/// Identifies an issued certificate.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct CertificateId {
    /// The CA that issued it.
    pub ca: CaId,
    /// Its serial number.
    pub serial: Serial,
}

/// Identifies the current certificate of a profile whose key the cluster keeps.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct LeafId {
    /// The CA that issues it.
    pub ca: CaId,
    /// The profile: in a service mesh, the name of the service.
    pub profile: String,
}

impl LeafId {
    /// The label with which its private key is sealed.
    pub fn key_label(&self) -> String {
        format!("key of the certificate of {} by the service CA {}", self.profile, self.ca)
    }
}

/// How a CA signs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CaConfig {
    /// Who signs: a key in the cluster's state, or another server.
    pub provider: String,
    /// The settings as JSON, without secrets.
    pub settings: String,
    /// The settings as JSON, with secrets.
    pub sealed_settings: Sealed,
    /// What the provider remembers, as a JSON object; empty for nothing.
    pub provider_state: String,
    /// Whether the last change was allowed to replace the root without a cross-signed certificate.
    pub force_without_cross_signing: bool,
}

/// Why a CA cannot sign, or why a change to it cannot be completed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CaFailure {
    /// The error message.
    pub reason: String,
    /// When it began.
    pub since: Timestamp,
}

/// A certificate authority for services.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceCa {
    /// How it signs.
    pub config: CaConfig,
    /// The name that SPIFFE ids of its certificates start with. It never changes.
    pub trust_domain: String,
    /// Log index of its creation.
    pub created: LogIndex,
    /// Log index of the last change of its configuration.
    pub modified: LogIndex,
    /// Log index of the last change of any of its generations.
    pub generations_modified: LogIndex,
    /// Why it cannot sign, or why a change to it cannot be completed.
    pub failure: Option<CaFailure>,
}

/// A root signed by an older one, for clients that trust only that one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CrossCertificate {
    /// The certificate.
    pub pem: String,
    /// End of its validity.
    pub not_after: Timestamp,
}

/// The certificates and the key that a generation signs with.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SigningMaterial {
    /// The provider that made it.
    pub provider: String,
    /// The root, or the primary CA's certificate followed by its chain, as clients shall trust it.
    pub root_pem: String,
    /// The intermediate that signs; empty if the root does.
    pub intermediate_pem: String,
    /// Certificates that lead from older roots to this one, the newest first.
    pub cross_certificates: Vec<CrossCertificate>,
    /// The PKCS#8 key, sealed; empty if the provider keeps it.
    pub key: Sealed,
    /// End of validity of the certificate that signs.
    pub not_after: Timestamp,
}

impl SigningMaterial {
    /// The certificate that signs, followed by its chain and the root.
    pub fn chain_pem(&self) -> String {
        [&*self.intermediate_pem, &*self.root_pem].concat()
    }

    /// The cross-signed certificates that have not expired.
    pub fn cross_pems(&self, now: Timestamp) -> impl Iterator<Item = &str> {
        let valid = self.cross_certificates.iter().filter(move |cross| now < cross.not_after);
        valid.map(|cross| cross.pem.as_str())
    }
}

/// Whether a generation signs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum GenerationStatus {
    /// Not yet: it is trusted first.
    Published,
    /// It signs.
    Active,
    /// No longer. It stays trusted until its last certificate has ended.
    Retired {
        /// Since when.
        since: Timestamp,
    },
}

/// A generation of a CA.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CaGeneration {
    /// What it signs with.
    pub material: SigningMaterial,
    /// Whether it signs.
    pub status: GenerationStatus,
    /// Log index at which it was activated or, before that, published.
    pub created: LogIndex,
    /// Counts the replacements of its intermediate.
    pub revision: u32,
    /// Since when it signs with its present intermediate or key.
    pub signs_since: Timestamp,
}

/// A revoked certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revocation {
    /// When it was revoked.
    pub at: Timestamp,
    /// The reason code of RFC 5280.
    pub reason: u8,
}

/// An issued certificate in the inventory; the certificate itself is stored on disk only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IssuedCertificate {
    /// The generation that signed it.
    pub generation: u32,
    /// The profile.
    pub profile: String,
    /// Who requested it; `None` for the cluster itself.
    pub requested_by: Option<RoleId>,
    /// Its subject alternative names, such as `DNS:web.example.com`.
    pub names: Vec<String>,
    /// Start of its validity.
    pub not_before: Timestamp,
    /// End of its validity.
    pub not_after: Timestamp,
    /// Log index at which it was issued.
    pub issued: LogIndex,
    /// Whether it was revoked.
    pub revocation: Option<Revocation>,
}

/// The current certificate of a profile whose key the cluster keeps.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leaf {
    /// Its serial number.
    pub serial: Serial,
    /// Its PKCS#8 key, sealed.
    pub key: Sealed,
    /// The generation that signed it, and that generation's revision.
    pub signed_by: (u32, u32),
    /// The intermediate that signed it; empty if the root did. The generation may have another one by
    /// now.
    pub intermediate_pem: String,
    /// When it is due for renewal.
    pub renew_at: Timestamp,
    /// Log index at which it was issued.
    pub modified: LogIndex,
}

/// The revocation list of a generation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevocationList {
    /// Its number, which only grows.
    pub number: u64,
    /// The signed list, as DER; empty if a Vault has the key.
    pub der: Vec<u8>,
    /// When the next one is due at the latest.
    pub next_update: Timestamp,
}

/// Identifies an intention.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct IntentionId {
    /// The account.
    pub account: AccountName,
    /// The service that is called; `*` for all.
    pub destination: String,
    /// The service that calls; `*` for all.
    pub source: String,
}

/// Whether one service may call another.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Intention {
    /// Whether it may.
    pub allowed: bool,
    /// A description for people.
    pub description: String,
    /// When it was created.
    pub created_at: Timestamp,
    /// When it was last changed.
    pub modified_at: Timestamp,
    /// Log index of its creation.
    pub created: LogIndex,
    /// Log index of its last change.
    pub modified: LogIndex,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn serial_numbers_are_shown_without_leading_zeros() {
        let text = |bytes: &[u8]| Serial::from_bytes(bytes).map(|serial| serial.to_string());
        assert_eq!(text(&[8]).as_deref(), Some("08"));
        assert_eq!(text(&[0, 0, 1, 0x2c]).as_deref(), Some("01:2c"));
        assert_eq!(text(&[]).as_deref(), Some("00"));
        assert!(text(&[0xff; 20]).is_some());
        assert_eq!(text(&[0xff; 21]), None);
    }
}
