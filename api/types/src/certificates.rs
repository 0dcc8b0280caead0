//! The CAs of services and the certificates that they issue.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::field::{Omitted, SecretText};

/// An external account binding for an ACME client.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct AcmeBinding {
    /// The time after which the binding can no longer be used to register an account.
    pub expires: String,
    /// The HMAC key, in URL-safe base64.
    pub hmac_key: SecretText,
    /// The key ID.
    pub kid: String,
}

/// A page of the ACME bindings that are visible to the caller.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct AcmeBindings {
    /// The bindings, sorted by key ID.
    pub bindings: Vec<AcmeBindingEntry>,
    /// The value of `after` for the next page, if there is one.
    pub next: Option<String>,
}

/// An ACME binding without its HMAC key.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct AcmeBindingEntry {
    /// Whether it is removed when the host's API key is replaced.
    pub ends_with_api_key: bool,
    /// The time after which the binding can no longer be used to register an account.
    pub expires: String,
    /// The full ID of the host.
    pub host: String,
    /// The key ID.
    pub kid: String,
    /// The number of accounts that can still register with it.
    pub uses_left: u32,
}

/// A page of the ACME accounts that are visible to the caller.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct AcmeAccounts {
    /// The accounts, sorted by ID.
    pub accounts: Vec<AcmeAccountEntry>,
    /// The value of `after` for the next page, if there is one.
    pub next: Option<String>,
}

/// An ACME account.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct AcmeAccountEntry {
    /// The contact URLs that the client has supplied.
    pub contacts: Vec<String>,
    /// The time of its registration.
    pub created: String,
    /// Whether it is removed when the host's API key is replaced.
    pub ends_with_api_key: bool,
    /// The full ID of the host whose privileges it has.
    pub host: String,
    /// The last segment of the account's URL.
    pub id: String,
    /// `valid` or `deactivated`.
    pub status: String,
}

/// The CAs visible to the caller.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Authorities {
    /// The CAs, sorted by name.
    pub cas: Vec<Authority>,
}

/// A CA.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Authority {
    /// The reason that the CA cannot sign certificates.
    pub failure: Option<String>,
    /// The CA's key generations, oldest first.
    pub generations: Vec<Generation>,
    /// The time at which the keys will be deleted, if the CA is no longer declared in policy.
    pub keys_deleted_at: Option<String>,
    /// The name.
    pub name: String,
    /// The valid profiles that are visible to the caller.
    #[serde(default)]
    pub profiles: Vec<CertificateProfile>,
    /// The PEM-encoded root certificates that clients must trust. There can be several during a rotation.
    #[serde(default)]
    pub roots: Vec<String>,
    /// Warnings about the CA's policy.
    #[serde(default)]
    pub warnings: Vec<String>,
}

/// A profile of a CA.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct CertificateProfile {
    /// The allowed DNS names, IP ranges and SPIFFE IDs. A leading dot matches all subdomains.
    pub allowed_names: Vec<String>,
    /// The maximum TTL that both the profile and the CA allow, in seconds.
    pub max_ttl: u64,
    /// The name.
    pub name: String,
    /// The default TTL, in seconds.
    pub ttl: u64,
}

/// A key generation of a CA.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Generation {
    /// The certificate chain, starting at the root.
    pub chain: Vec<ChainCertificate>,
    /// The generation number.
    pub generation: u32,
    /// `published`, `active` or `retired`.
    pub status: String,
}

/// A certificate in the chain of a CA.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ChainCertificate {
    /// The SHA-256 fingerprint, in hexadecimal.
    pub fingerprint: String,
    /// The expiration time.
    pub not_after: String,
    /// The start of the validity period.
    pub not_before: String,
    /// The PEM-encoded certificate.
    #[serde(default)]
    pub pem: String,
    /// The certificate subject.
    pub subject: String,
}

/// A newly signed certificate.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Certificate {
    /// The PEM-encoded certificate.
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
    /// The number of consumers that still use the previous certificate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub behind_count: Option<usize>,
    /// Whether the caller can reissue the certificate. Omitted from list responses.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub can_renew: Option<bool>,
    /// Whether the caller can revoke the certificate. Omitted from list responses.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub can_revoke: Option<bool>,
    /// The PEM-encoded certificate. Omitted from list responses.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificate: Omitted<String>,
    /// The chain of the issuing CA, starting at the root. Omitted from list responses.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub chain: Option<Vec<ChainCertificate>>,
    /// The number of roles that can read the private key of a policy-managed certificate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub consumer_count: Option<usize>,
    /// The roles that can read the private key. Present only if the key is visible to the caller.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub consumers: Option<Vec<Consumer>>,
    /// The replication status of each follower. Omitted from list responses.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub followers: Option<Vec<FollowerProgress>>,
    /// The generation of the CA key that signed the certificate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub generation: Option<u32>,
    /// The role that requested the certificate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub host: Omitted<String>,
    /// The name of the CA.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub issuer: Option<String>,
    /// The subject alternative names and their types.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub names: Option<Vec<String>>,
    /// The expiration time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub not_after: Option<String>,
    /// The start of the validity period.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub not_before: Option<String>,
    /// The policy that declares the certificate, or null if it is not visible to the caller.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub policy: Omitted<String>,
    /// The profile of the CA.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub profile: Option<String>,
    /// The protocol used to request the certificate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub protocol: Option<String>,
    /// The reason that the certificate cannot be issued or renewed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The scheduled renewal time of a policy-managed certificate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub renew_at: Option<String>,
    /// The serial number of the certificate that replaced this one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replaced_by: Omitted<String>,
    /// The serial number of the certificate that this one replaces.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replaces: Omitted<String>,
    /// The RFC 5280 reason code of the revocation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revocation_reason: Option<u8>,
    /// The revocation time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revoked_at: Option<String>,
    /// The serial number, or null if the certificate has not been issued.
    pub serial_number: Option<String>,
    /// The certificate state, such as `Expiring` or `Failed`.
    pub state: String,
    /// Whether the certificate is for servers, clients or both. In a list, requires `details=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub usage: Omitted<String>,
    /// The version of the variables that store a policy-managed certificate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<u32>,
    /// Warnings about the certificate's declaration.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The time at which the certificate's variables were last updated.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub written_at: Option<String>,
}

/// A role that can read the private key of a policy-managed certificate.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Consumer {
    /// The time at which the role last read the private key.
    pub fetched_at: Option<String>,
    /// Whether the role still uses the previous certificate.
    pub is_behind: bool,
    /// The ID of the role.
    pub role: String,
}

/// Whether a follower has the current version of a declared certificate.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct FollowerProgress {
    /// Whether the follower has the current version, or null if it is unreachable.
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
    /// A sequence number that increases whenever the bundle changes.
    pub spiffe_sequence: u64,
}

/// A JWT-SVID.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct WorkloadToken {
    /// The expiration time.
    pub expires: String,
    /// The SPIFFE ID in the token.
    pub spiffe_id: String,
    /// The token.
    pub svid: SecretText,
}
