//! What the node does for the CAs of services, because only it has their keys.

use std::sync::Arc;
use std::time::Duration;

use conclave_domain::model::outcome::Rejection;
use conclave_domain::model::pki::acme::command::Nonce;
use conclave_domain::model::pki::acme::records::AcmeId;
use conclave_domain::model::pki::issuance::Protocol;
use conclave_domain::model::pki::names::SubjectName;
use conclave_domain::model::pki::records::{CaId, CertificateId, Serial, SigningMaterial};
use conclave_domain::rules::pki::policy::profile::{CertificateUsage, KeyType};
use conclave_domain::types::id::{ResourceId, RoleId};
use conclave_domain::types::time::Timestamp;
use conclave_x509::{Certificate, Csr, PrivateKey};
use futures::future::BoxFuture;
use http::StatusCode;
use serde_json::{Map, Value};

use crate::error::ApiError;

/// Who makes a request. The log checks its rights again.
#[derive(Debug, Clone)]
pub struct CaCaller {
    /// The role.
    pub role: RoleId,
    /// Groups that an identity provider asserts for it.
    pub groups: Vec<RoleId>,
    /// The incarnation that its credential was issued to.
    pub incarnation: Option<Timestamp>,
    /// The client's address.
    pub client_ip: String,
}

/// A change of a CA's configuration.
#[derive(Debug, Clone)]
pub struct ConfigurationOrder {
    /// The CA.
    pub ca: CaId,
    /// Who shall sign.
    pub provider: String,
    /// The settings, as sent.
    pub settings: Map<String, Value>,
    /// What the provider remembers, as sent. It cannot be changed.
    pub provider_state: Option<Value>,
    /// Whether the root may be replaced without a cross-signed certificate.
    pub force_without_cross_signing: bool,
    /// The index that the change was made from; 0 for any.
    pub modify_index: u64,
}

/// Why a service CA did not do what was asked.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CaError {
    /// The log rejected the command.
    #[error("{0}")]
    Rejected(Rejection),
    /// The request is malformed, or a root of the caller is not fit to sign.
    #[error("{0}")]
    BadRequest(String),
    /// The configuration is invalid, or the CA cannot sign.
    #[error("{0}")]
    Failed(String),
    /// More certificates are asked for than the configuration allows.
    #[error("Rate limit reached, try again later")]
    RateLimited,
    /// Not now. If something was changed all the same, repeating the request is safe.
    #[error("{0}")]
    Unavailable(String),
}

/// The key of a certificate.
#[derive(Debug, Clone)]
pub enum KeySource {
    /// The key in the client's CSR. Nothing else in the CSR is used.
    Client(Box<Csr>),
    /// The node generates a key of this type. The service mesh stores it, and other CAs return it.
    New(KeyType),
}

/// How long a certificate is valid, unless its CA expires earlier.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lifetime {
    /// The service mesh's `LeafCertTTL`.
    OfMesh,
    /// This long from now.
    For(Duration),
    /// Until this time.
    Until(Timestamp),
}

/// A certificate to issue. Its names and lifetime were checked by the rules of its protocol, and the log
/// checks them again.
#[derive(Debug, Clone)]
pub struct IssueOrder {
    /// The CA.
    pub ca: CaId,
    /// How it was requested; `None` in the service mesh.
    pub protocol: Option<Protocol>,
    /// The profile or service; empty for Conjur's route.
    pub profile: String,
    /// The common name of its subject.
    pub common_name: Option<String>,
    /// Its subject alternative names.
    pub names: Vec<SubjectName>,
    /// The common name, if it is a host name that is not among `names`. The log checks it with them.
    pub subject_only_name: Option<SubjectName>,
    /// What it may be used for; Conjur's certificates do not say.
    pub usage: Option<CertificateUsage>,
    /// Its key.
    pub key: KeySource,
    /// How long it is valid.
    pub lifetime: Lifetime,
    /// The certificate that it replaces.
    pub replaces: Option<Serial>,
    /// The ACME order that it completes, and the request's nonce.
    pub order: Option<(AcmeId, Nonce)>,
}

impl IssueOrder {
    /// An order for the certificate of a service in the mesh. The first name is its SPIFFE ID.
    pub fn of_service(ca: CaId, service: String, names: Vec<SubjectName>, key: KeySource) -> Self {
        Self {
            ca,
            protocol: None,
            profile: service,
            common_name: None,
            names,
            subject_only_name: None,
            usage: Some(CertificateUsage::Both),
            key,
            lifetime: Lifetime::OfMesh,
            replaces: None,
            order: None,
        }
    }
}

/// An issued certificate, which is in the inventory.
#[derive(Debug)]
pub struct IssueResult {
    /// The log index at which it was recorded.
    pub index: u64,
    /// Its serial number.
    pub serial: Serial,
    /// The certificate.
    pub certificate: Certificate,
    /// The certificates above it.
    pub material: SigningMaterial,
    /// Each certificate from its issuer to the root, as PEM.
    pub chain: Arc<[String]>,
    /// Its key, if the node has generated one.
    pub private_key: Option<Arc<PrivateKey>>,
}

/// A token of a workload to sign.
#[derive(Debug, Clone)]
pub struct TokenOrder {
    /// The CA whose bundle has the key.
    pub ca: CaId,
    /// The claims.
    pub claims: Value,
}

/// Issues certificates and manages the CAs of services; implemented by the node.
pub trait CertificateIssuer: Send + Sync + 'static {
    /// Issues a certificate, and returns once it is recorded. Waits for a leader.
    fn issue(
        &self,
        caller: CaCaller,
        order: IssueOrder,
    ) -> BoxFuture<'_, Result<IssueResult, CaError>>;

    /// Changes the configuration of the service mesh. When it returns, the new root signs, if there is one.
    fn configure(
        &self,
        caller: CaCaller,
        order: ConfigurationOrder,
    ) -> BoxFuture<'_, Result<(), CaError>>;

    /// Revokes a certificate, for a reason of RFC 5280. `shown` is the certificate, which the inventory
    /// may not know. Without a caller, the request has proven the certificate's key.
    fn revoke(
        &self,
        caller: Option<CaCaller>,
        id: CertificateId,
        shown: Option<Certificate>,
        reason: u8,
    ) -> BoxFuture<'_, Result<(), CaError>>;

    /// Replaces the key of a CA or of a root.
    fn rotate(&self, caller: CaCaller, ca: CaId) -> BoxFuture<'_, Result<(), CaError>>;

    /// The signing request of a CA whose certificate another one signs, as PEM.
    fn signing_request(&self, caller: CaCaller, ca: CaId)
    -> BoxFuture<'_, Result<String, CaError>>;

    /// Signs from now on with the certificate that the other CA has made, given with its chain.
    fn import_chain(
        &self,
        caller: CaCaller,
        ca: CaId,
        chain: Vec<Certificate>,
    ) -> BoxFuture<'_, Result<(), CaError>>;

    /// Signs a token of a workload. Needs no leader.
    fn sign_token(&self, order: TokenOrder) -> BoxFuture<'_, Result<String, CaError>>;

    /// Makes a declared certificate due for renewal.
    fn renew(&self, caller: CaCaller, policy: ResourceId) -> BoxFuture<'_, Result<(), CaError>>;
}

impl From<CaError> for ApiError {
    fn from(error: CaError) -> Self {
        let status = match &error {
            CaError::Rejected(rejection) => return rejection.clone().into(),
            CaError::BadRequest(_) => StatusCode::BAD_REQUEST,
            CaError::Failed(_) => StatusCode::INTERNAL_SERVER_ERROR,
            CaError::RateLimited => StatusCode::TOO_MANY_REQUESTS,
            CaError::Unavailable(_) => StatusCode::SERVICE_UNAVAILABLE,
        };
        Self::Plain(status, error.to_string())
    }
}
