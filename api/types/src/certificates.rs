//! The CAs of services and the certificates that they issue.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::field::{Omitted, SecretText};

/// An external account binding for an ACME client.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct AcmeBinding {
    /// When it can no longer be used to register.
    pub expires: String,
    /// The key, in URL-safe base64.
    pub hmac_key: SecretText,
    /// The key ID.
    pub kid: String,
}

/// The CAs that the caller may see.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Authorities {
    /// The CAs, sorted by name.
    pub cas: Vec<Authority>,
}

/// A CA.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Authority {
    /// Why it cannot sign.
    pub failure: Option<String>,
    /// Its keys, oldest first.
    pub generations: Vec<Generation>,
    /// When its keys will be deleted, if no policy declares it.
    pub keys_deleted_at: Option<String>,
    /// Its name.
    pub name: String,
    /// Mistakes in its policy.
    #[serde(default)]
    pub warnings: Vec<String>,
}

/// One key of a CA.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Generation {
    /// Its certificates, from the root down.
    pub chain: Vec<ChainCertificate>,
    /// Its number.
    pub generation: u32,
    /// `published`, `active` or `retired`.
    pub status: String,
}

/// A certificate in the chain of a CA.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ChainCertificate {
    /// Its SHA-256 fingerprint, in hex.
    pub fingerprint: String,
    /// When it expires.
    pub not_after: String,
    /// When it becomes valid.
    pub not_before: String,
    /// Its subject.
    pub subject: String,
}

/// A newly signed certificate.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Certificate {
    /// The certificate, as PEM.
    pub certificate: String,
}

/// A page of the certificate inventory.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Certificates {
    /// The certificates, in the order in which they expire.
    pub certificates: Vec<CertificateEntry>,
    /// The value of `after` for the next page, or null on the last page.
    pub next: Option<String>,
}

/// A certificate, or a declared certificate that has not been issued yet.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct CertificateEntry {
    /// How many consumers still use the previous certificate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub behind_count: Option<usize>,
    /// The certificate as PEM. Lists omit it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificate: Omitted<String>,
    /// How many roles may read the key of a declared certificate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub consumer_count: Option<usize>,
    /// Those roles, if the caller may see the key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub consumers: Option<Vec<Consumer>>,
    /// Which followers have the current version. Lists omit it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub followers: Option<Vec<FollowerProgress>>,
    /// The key of the CA that signed it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub generation: Option<u32>,
    /// The role that requested it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub host: Omitted<String>,
    /// The name of the CA.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub issuer: Option<String>,
    /// Its subject alternative names, each with its type.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub names: Option<Vec<String>>,
    /// When it expires.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub not_after: Option<String>,
    /// When it becomes valid.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub not_before: Option<String>,
    /// The policy that declares it, or null if the caller may not see that.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub policy: Omitted<String>,
    /// The profile of the CA.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub profile: Option<String>,
    /// How it was requested.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub protocol: Option<String>,
    /// Why it cannot be issued or renewed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// When a declared certificate will be renewed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub renew_at: Option<String>,
    /// The serial number of its successor.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replaced_by: Omitted<String>,
    /// The serial number of its predecessor.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replaces: Omitted<String>,
    /// When it was revoked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revoked_at: Option<String>,
    /// Its serial number, or null if it has not been issued.
    pub serial_number: Option<String>,
    /// Its state, such as `Expiring` or `Failed`.
    pub state: String,
    /// Whether it is for servers, clients or both. Requires `details=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub usage: Omitted<String>,
    /// The version of the variables of a declared certificate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<u32>,
    /// Mistakes in the declaration.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// When those variables were written.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub written_at: Option<String>,
}

/// A role that may read the key of a declared certificate.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Consumer {
    /// When it last read the key.
    pub fetched_at: Option<String>,
    /// Whether it still uses the previous certificate.
    pub is_behind: bool,
    /// The ID of the role.
    pub role: String,
}

/// Whether a follower has the current version of a declared certificate.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct FollowerProgress {
    /// Null if the follower does not respond.
    pub has_version: Option<bool>,
    /// The name of the follower.
    pub name: String,
}

/// The SPIFFE bundle of a trust domain.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct TrustBundle {
    /// The roots and token signing keys, as JSON Web Keys.
    pub keys: Vec<Value>,
    /// How often to fetch the bundle, in seconds.
    pub spiffe_refresh_hint: u64,
    /// Increases with each change.
    pub spiffe_sequence: u64,
}

/// A JWT-SVID.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct WorkloadToken {
    /// When it expires.
    pub expires: String,
    /// The SPIFFE ID in it.
    pub spiffe_id: String,
    /// The token.
    pub svid: SecretText,
}
