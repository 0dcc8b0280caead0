//! The client's side of a PKI: keys and certificate signing requests (CSRs), and verification of chains with rustls.

use std::sync::Arc;

use rcgen::{CertificateParams, CertificateSigningRequest, DistinguishedName, KeyPair, SanType};
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{
    CertificateDer, CertificateRevocationListDer, PrivateKeyDer, ServerName, UnixTime,
};
use rustls::server::WebPkiClientVerifier;
use rustls::sign::CertifiedKey;
use rustls::{CertificateError, RootCertStore};
use time::OffsetDateTime;
use x509_parser::extensions::{GeneralName, ParsedExtension};
use x509_parser::prelude::{FromDer, X509Certificate};

/// A new P-256 key and a CSR for it.
pub(super) struct Csr {
    pub(super) key_pem: String,
    request: CertificateSigningRequest,
}

impl Csr {
    /// `names` are DNS names or SPIFFE IDs. The subject is empty.
    pub(super) fn new(names: &[&str]) -> Self {
        Self::with(names, |_| {})
    }

    pub(super) fn with_common_name(common_name: &str, names: &[&str]) -> Self {
        Self::with(names, |params| {
            params.distinguished_name.push(rcgen::DnType::CommonName, common_name);
        })
    }

    pub(super) fn with(names: &[&str], change: impl FnOnce(&mut CertificateParams)) -> Self {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        for &name in names {
            let kind = if name.starts_with("spiffe://") { SanType::URI } else { SanType::DnsName };
            params.subject_alt_names.push(kind(name.try_into().unwrap()));
        }
        change(&mut params);
        Self { key_pem: key.serialize_pem(), request: params.serialize_request(&key).unwrap() }
    }

    pub(super) fn pem(&self) -> String {
        self.request.pem().unwrap()
    }

    pub(super) fn der(&self) -> &[u8] {
        self.request.der()
    }
}

/// A leaf certificate followed by its intermediates, as a TLS peer presents them.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Chain(Vec<CertificateDer<'static>>);

impl Chain {
    /// Panics unless the leaf certifies the private key `key_pem`.
    #[track_caller]
    pub(super) fn new(pem: &str, key_pem: &str) -> Self {
        let certificates = parse_certificates(pem);
        let key = PrivateKeyDer::from_pem_slice(key_pem.as_bytes()).unwrap();
        let key = provider().key_provider.load_private_key(key).unwrap();
        assert_eq!(CertifiedKey::new(certificates.clone(), key).keys_match(), Ok(()));
        Self(certificates)
    }

    pub(super) fn leaf_der(&self) -> &[u8] {
        &self.0[0]
    }

    /// The parsed leaf.
    pub(super) fn leaf(&self) -> X509Certificate<'_> {
        X509Certificate::from_der(self.leaf_der()).unwrap().1
    }

    /// The leaf's serial number in the form `01:2c`.
    pub(super) fn serial(&self) -> String {
        self.leaf().raw_serial_as_string()
    }

    /// The leaf's subject alternative names, sorted.
    pub(super) fn names(&self) -> Vec<String> {
        let leaf = self.leaf();
        let names = &leaf.subject_alternative_name().unwrap().unwrap().value.general_names;
        let mut names: Vec<String> = names.iter().map(name_text).collect();
        names.sort();
        names
    }

    pub(super) fn not_before(&self) -> OffsetDateTime {
        self.leaf().validity().not_before.to_datetime()
    }

    pub(super) fn expiry(&self) -> OffsetDateTime {
        self.leaf().validity().not_after.to_datetime()
    }

    /// The time until the leaf expires, rounded to the nearest hour.
    pub(super) fn hours_left(&self) -> i64 {
        ((self.expiry() - OffsetDateTime::now_utc()).whole_minutes() + 30) / 60
    }

    pub(super) fn authority_key_id(&self) -> Vec<u8> {
        let leaf = self.leaf();
        let id = leaf.extensions().iter().find_map(|extension| {
            let ParsedExtension::AuthorityKeyIdentifier(id) = extension.parsed_extension() else {
                return None;
            };
            id.key_identifier.as_ref()
        });
        id.unwrap().0.to_vec()
    }
}

/// Why rustls rejected a chain.
#[derive(Debug, PartialEq)]
pub(super) enum Rejected {
    WrongName,
    WrongUsage,
    UnknownIssuer,
    Revoked,
    Other(rustls::Error),
}

impl From<rustls::Error> for Rejected {
    #[expect(clippy::wildcard_enum_match_arm, reason = "the tests distinguish only a few errors")]
    fn from(error: rustls::Error) -> Self {
        use rustls::Error::InvalidCertificate;
        match error {
            InvalidCertificate(CertificateError::NotValidForNameContext { .. }) => Self::WrongName,
            InvalidCertificate(CertificateError::InvalidPurposeContext { .. }) => Self::WrongUsage,
            InvalidCertificate(CertificateError::UnknownIssuer) => Self::UnknownIssuer,
            InvalidCertificate(CertificateError::Revoked) => Self::Revoked,
            other => Self::Other(other),
        }
    }
}

/// A TLS peer that trusts certain roots.
#[derive(Clone)]
pub(super) struct Verifier {
    roots: Arc<RootCertStore>,
    crl: Option<CertificateRevocationListDer<'static>>,
    time: Option<UnixTime>,
}

impl Verifier {
    pub(super) fn new(roots_pem: &str) -> Self {
        let mut roots = RootCertStore::empty();
        for root in parse_certificates(roots_pem) {
            roots.add(root).unwrap();
        }
        Self { roots: Arc::new(roots), crl: None, time: None }
    }

    /// Also checks the leaf against a certificate revocation list (CRL), which must be current and signed by the
    /// leaf's issuer.
    pub(super) fn with_crl(&self, der: &[u8]) -> Self {
        Self { crl: Some(der.to_vec().into()), ..self.clone() }
    }

    /// Verifies at `time` instead of now.
    pub(super) fn at(&self, time: OffsetDateTime) -> Self {
        let since_epoch = (time - OffsetDateTime::UNIX_EPOCH).unsigned_abs();
        Self { time: Some(UnixTime::since_unix_epoch(since_epoch)), ..self.clone() }
    }

    /// Verifies the chain as a TLS client that has connected to `name`.
    pub(super) fn verify_server(&self, chain: &Chain, name: &str) -> Result<(), Rejected> {
        let verifier = WebPkiServerVerifier::builder_with_provider(self.roots.clone(), provider())
            .with_crls(self.crl.clone())
            .only_check_end_entity_revocation()
            .enforce_revocation_expiration()
            .build()
            .unwrap();
        let name = ServerName::try_from(name).unwrap();
        verifier.verify_server_cert(&chain.0[0], &chain.0[1..], &name, &[], self.time())?;
        Ok(())
    }

    /// Verifies the chain as a TLS server that requires client certificates.
    pub(super) fn verify_client(&self, chain: &Chain) -> Result<(), Rejected> {
        let verifier = WebPkiClientVerifier::builder_with_provider(self.roots.clone(), provider())
            .with_crls(self.crl.clone())
            .only_check_end_entity_revocation()
            .enforce_revocation_expiration()
            .build()
            .unwrap();
        verifier.verify_client_cert(&chain.0[0], &chain.0[1..], self.time())?;
        Ok(())
    }

    /// Asserts that the chain is valid for the server `name`, and not for another one.
    #[track_caller]
    pub(super) fn assert_valid_server(&self, chain: &Chain, name: &str) {
        assert_eq!(self.verify_server(chain, name), Ok(()));
        assert_eq!(self.verify_server(chain, "other.corp.example"), Err(Rejected::WrongName));
    }

    fn time(&self) -> UnixTime {
        self.time.unwrap_or_else(UnixTime::now)
    }
}

fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::aws_lc_rs::default_provider())
}

#[track_caller]
fn parse_certificates(pem: &str) -> Vec<CertificateDer<'static>> {
    let certificates = CertificateDer::pem_slice_iter(pem.as_bytes());
    let certificates: Vec<_> = certificates.map(Result::unwrap).collect();
    assert!(!certificates.is_empty(), "no certificate in {pem:?}");
    certificates
}

fn name_text(name: &GeneralName<'_>) -> String {
    if let GeneralName::DNSName(text) | GeneralName::URI(text) = name {
        (*text).to_owned()
    } else {
        name.to_string()
    }
}
