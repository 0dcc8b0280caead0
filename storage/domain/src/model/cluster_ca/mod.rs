//! Certificates of the cluster's CA as replicated rows: roots, intermediates and node certificates.
//! Private keys are sealed; this module does not parse certificates.
//!
//! Names: [`ROOT_CA`]; `NAME-ca` for an intermediate ([`CLUSTER_CA`]); [`CLUSTER_CERT`] for the
//! certificate of voters; `follower/GROUP` for the certificate of a group of followers; `edge/NAME`
//! for an imported certificate, served to clients that ask for one of the operator's own names;
//! `request/NAME` for a signing request to an external CA; `balancer/GROUP` for the certificate of a
//! group's load balancer, which is stored without its key.
//!
//! Each name counts its generations from 1 without gaps, so if two nodes issue at the same time,
//! one is rejected. Only the newest generation is kept, except for roots: all of them are trusted
//! until they are retired.

pub mod key;

use serde::{Deserialize, Serialize};

pub use self::key::CertificateKey;
use crate::types::sealed::Sealed;
use crate::types::time::Timestamp;

/// The end of the name by which the nodes of a cluster know each other. It is not in DNS.
pub const PEER_DOMAIN: &str = ".conclave.internal";
/// The name of root certificates.
pub const ROOT_CA: &str = "root";
/// The name of the intermediate that signs node certificates.
pub const CLUSTER_CA: &str = "cluster-ca";
/// The name of the certificate of voters.
pub const CLUSTER_CERT: &str = "cluster";
/// Name prefix of the certificates of followers.
pub const FOLLOWER_PREFIX: &str = "follower/";
/// Name prefix of imported certificates for the operator's own names.
pub const EDGE_PREFIX: &str = "edge/";
/// Name prefix of signing requests to an external CA.
pub const CSR_PREFIX: &str = "request/";
/// Name prefix of the certificates of load balancers.
pub const BALANCER_PREFIX: &str = "balancer/";

/// Where a certificate comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum CertificateOrigin {
    /// The cluster signed it.
    Internal,
    /// It was imported or is a load balancer's, and an operator renews it.
    Imported,
}

/// An issued certificate. It never changes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Certificate {
    /// Where it comes from.
    pub origin: CertificateOrigin,
    /// The certificate that signed it; `None` for roots and imported certificates.
    pub issuer: Option<CertificateKey>,
    /// PEM chain: this certificate, then its intermediates, without the root.
    pub chain_pem: String,
    /// Its PKCS#8 private key, sealed.
    pub key: Sealed,
    /// The requested subject names; the first is the common name.
    pub names: Vec<String>,
    /// The names that come from the configuration rather than from members' addresses.
    pub configured_names: Vec<String>,
    /// The names of the nodes that use it; empty for all voters.
    pub nodes: Vec<String>,
    /// The ids of the members that could decrypt its key when it was issued.
    pub key_holders: Vec<u64>,
    /// Start of its validity.
    pub not_before: Timestamp,
    /// End of its validity.
    pub not_after: Timestamp,
    /// When it is due for renewal.
    pub renew_at: Timestamp,
}

/// The renewal status of a certificate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RenewalStatus {
    /// No renewal is in progress.
    Ready,
    /// A renewal was requested, and the leader is working on it.
    Issuing,
    /// The renewal failed and will be retried.
    Failed {
        /// The error message.
        reason: String,
        /// Number of consecutive failures.
        attempts: u32,
        /// Earliest time of the next attempt.
        retry_at: Timestamp,
    },
}

/// A certificate with its renewal status.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateRecord {
    /// The certificate.
    pub certificate: Certificate,
    /// When it was installed.
    pub installed_at: Timestamp,
    /// Its renewal status.
    pub renewal: RenewalStatus,
}
