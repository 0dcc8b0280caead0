//! Mutual TLS 1.3 between nodes, with certificates of the cluster's authority. Certificates and
//! roots can be reloaded without closing connections.
//!
//! webpki verifies chain, validity, usage and signatures. Three things are special here. A
//! certificate must be valid for one of the cluster's names, not for the dialed address, because
//! all voters share one certificate and addresses change. And sessions are never resumed, so that
//! each connection is verified with the current roots.
//!
//! Finally, the handshake accepts a chain that is valid at another time than now. Members prove their node keys,
//! which do not expire, and they need a quorum to replace an expired CA. Before a peer that has proven no member's
//! key is trusted with anything, [`Tls::check_valid_now`] must be called.
//!
//! A client may omit its certificate, because an inquiry must work after the CA was replaced. The acceptor allows such
//! a connection nothing else.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use quinn::crypto::rustls::{QuicClientConfig, QuicServerConfig};
use quinn::{Connection, Side};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{ResolvesClientCert, Resumption, WebPkiServerVerifier, verify_server_name};
use rustls::crypto::CryptoProvider;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{
    ClientHello, NoServerSessionStorage, ParsedCertificate, ResolvesServerCert,
    WebPkiClientVerifier,
};
use rustls::sign::CertifiedKey;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    ServerConfig, SignatureScheme,
};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer, X509Certificate};

use super::identity::EXPORTER_LABEL;
use crate::wire::Versions;

/// Prefix of the ALPN names; the protocol version follows.
const ALPN: &str = "conclave/";
/// The server name in the ClientHello. The choice of the certificate does not depend on it.
pub(crate) const SNI: &str = "conclave.internal";
/// Limits the work that an invalid chain causes.
const OTHER_TIMES_MAX: usize = 6;

/// Certificate, key and trusted roots for connections between nodes.
pub struct TlsMaterial {
    /// The cluster certificate (or a follower's), leaf first.
    pub chain: Vec<CertificateDer<'static>>,
    /// Its private key.
    pub key: PrivateKeyDer<'static>,
    /// The trusted roots. During a rotation, the old and the new one.
    pub roots: Vec<CertificateDer<'static>>,
    /// The names in the cluster's certificates, e.g. of the voters' load balancer and of each
    /// follower group. A peer's certificate must be valid for one of them.
    pub names: Vec<String>,
}

/// Why certificates cannot be used. The active ones stay active.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// Certificate and key do not match, or one of them is invalid.
    #[error("certificate and key: {0}")]
    Certificate(#[source] Error),
    /// A root is invalid, or there is none.
    #[error("trusted roots: {0}")]
    Roots(String),
    /// There is no name, or one is not a DNS name.
    #[error("cluster names: {0}")]
    Names(String),
    /// The crypto provider does not support what QUIC needs.
    #[error("TLS configuration: {0}")]
    Configuration(String),
}

/// TLS for connections between nodes. Clones share the active certificates.
#[derive(Clone)]
pub struct Tls(Arc<TlsShared>);

struct TlsShared {
    provider: Arc<CryptoProvider>,
    active: ArcSwap<LoadedTls>,
}

struct LoadedTls {
    certificate: Arc<CertifiedKey>,
    servers: Arc<WebPkiServerVerifier>,
    clients: Arc<dyn ClientCertVerifier>,
    names: Vec<ServerName<'static>>,
}

impl Tls {
    /// Validates and activates certificates.
    ///
    /// # Errors
    /// [`TlsError`].
    pub fn new(material: TlsMaterial) -> Result<Self, TlsError> {
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let loaded = LoadedTls::new(material, &provider)?;
        Ok(Self(Arc::new(TlsShared { provider, active: ArcSwap::from_pointee(loaded) })))
    }

    /// Activates other certificates for all new connections.
    ///
    /// # Errors
    /// [`TlsError`]; the old certificates then stay active.
    pub fn reload(&self, material: TlsMaterial) -> Result<(), TlsError> {
        self.0.active.store(Arc::new(LoadedTls::new(material, &self.0.provider)?));
        Ok(())
    }

    /// Presents this node's current certificate as the client of another server.
    pub fn client_certificate(&self) -> Arc<dyn rustls::client::ResolvesClientCert> {
        Arc::new(CertificateResolver(Arc::clone(&self.0)))
    }

    /// Verifies the peer's chain at the current time, which the handshake does not require.
    pub(crate) fn check_valid_now(&self, connection: &Connection) -> Result<(), Error> {
        let chain = peer_chain(connection).unwrap_or_default();
        let (leaf, intermediates) = chain.split_first().ok_or(Error::NoCertificatesPresented)?;
        let (loaded, now) = (self.0.active.load(), UnixTime::now());
        match connection.side() {
            Side::Client => loaded.verify_server(leaf, intermediates, now).map(|_verified| ()),
            Side::Server => loaded.verify_client(leaf, intermediates, now).map(|_verified| ()),
        }
    }

    pub(crate) fn server_config(&self, speaks: Versions) -> Result<quinn::ServerConfig, TlsError> {
        let mut config = ServerConfig::builder_with_provider(Arc::clone(&self.0.provider))
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(|error| TlsError::Configuration(error.to_string()))?
            .with_client_cert_verifier(Arc::new(PeerVerifier(Arc::clone(&self.0))))
            .with_cert_resolver(Arc::new(CertificateResolver(Arc::clone(&self.0))));
        config.alpn_protocols = alpn_protocols(speaks);
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        config.max_early_data_size = 0;
        let crypto = QuicServerConfig::try_from(config)
            .map_err(|error| TlsError::Configuration(error.to_string()))?;
        Ok(quinn::ServerConfig::with_crypto(Arc::new(crypto)))
    }

    pub(crate) fn client_config(&self, speaks: Versions) -> Result<quinn::ClientConfig, TlsError> {
        let config = ClientConfig::builder_with_provider(Arc::clone(&self.0.provider))
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(|error| TlsError::Configuration(error.to_string()))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(PeerVerifier(Arc::clone(&self.0))))
            .with_client_cert_resolver(Arc::new(CertificateResolver(Arc::clone(&self.0))));
        quic_client(config, speaks)
    }

    pub(crate) fn inquirer_config(
        &self,
        speaks: Versions,
    ) -> Result<quinn::ClientConfig, TlsError> {
        let config = ClientConfig::builder_with_provider(Arc::clone(&self.0.provider))
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(|error| TlsError::Configuration(error.to_string()))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(AnyIssuer(PeerVerifier(Arc::clone(
                &self.0,
            )))))
            .with_no_client_auth();
        quic_client(config, speaks)
    }
}

fn quic_client(
    mut config: ClientConfig,
    speaks: Versions,
) -> Result<quinn::ClientConfig, TlsError> {
    config.alpn_protocols = alpn_protocols(speaks);
    config.resumption = Resumption::disabled();
    let crypto = QuicClientConfig::try_from(config)
        .map_err(|error| TlsError::Configuration(error.to_string()))?;
    Ok(quinn::ClientConfig::new(Arc::new(crypto)))
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Tls")
    }
}

impl LoadedTls {
    fn new(material: TlsMaterial, provider: &Arc<CryptoProvider>) -> Result<Self, TlsError> {
        let mut roots = RootCertStore::empty();
        for root in material.roots {
            roots.add(root).map_err(|error| TlsError::Roots(error.to_string()))?;
        }
        let roots = Arc::new(roots);
        let servers =
            WebPkiServerVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(provider))
                .build()
                .map_err(|error| TlsError::Roots(error.to_string()))?;
        let clients = WebPkiClientVerifier::builder_with_provider(roots, Arc::clone(provider))
            .build()
            .map_err(|error| TlsError::Roots(error.to_string()))?;
        let names = material
            .names
            .into_iter()
            .map(|name| {
                ServerName::try_from(name.clone())
                    .map_err(|_| TlsError::Names(format!("{name:?} is not a DNS name")))
            })
            .collect::<Result<Vec<_>, _>>()?;
        if names.is_empty() {
            return Err(TlsError::Names("at least one is required".to_owned()));
        }
        let certificate = CertifiedKey::from_der(material.chain, material.key, provider)
            .map_err(TlsError::Certificate)?;
        Ok(Self { certificate: Arc::new(certificate), servers, clients, names })
    }

    fn verify_server(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        at: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let mut result = Err(Error::InvalidCertificate(CertificateError::NotValidForName));
        for name in &self.names {
            result = self.servers.verify_server_cert(leaf, intermediates, name, &[], at);
            if result.is_ok() {
                break;
            }
        }
        result
    }

    fn verify_client(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        at: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = self.clients.verify_client_cert(leaf, intermediates, at)?;
        self.check_name(leaf)?;
        Ok(verified)
    }

    /// Checks that a verified certificate is valid for one of the cluster's names.
    fn check_name(&self, certificate: &CertificateDer<'_>) -> Result<(), Error> {
        let parsed = ParsedCertificate::try_from(certificate)?;
        let mut result = Err(Error::InvalidCertificate(CertificateError::NotValidForName));
        for name in &self.names {
            result = verify_server_name(&parsed, name);
            if result.is_ok() {
                break;
            }
        }
        result
    }
}

/// A chain that is valid at any time is valid when the last of its certificates becomes valid.
fn at_any_time<T>(
    leaf: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
    now: UnixTime,
    verify: impl Fn(UnixTime) -> Result<T, Error>,
) -> Result<T, Error> {
    verify(now).or_else(|error| {
        let starts = std::iter::once(not_before(leaf)).chain(intermediates.iter().map(not_before));
        starts.take(OTHER_TIMES_MAX).flatten().find_map(|at| verify(at).ok()).ok_or(error)
    })
}

fn not_before(certificate: &CertificateDer<'_>) -> Option<UnixTime> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    let seconds = u64::try_from(parsed.validity().not_before.timestamp()).ok()?;
    Some(UnixTime::since_unix_epoch(Duration::from_secs(seconds)))
}

/// Verifies the peer's certificate with the active roots and names.
struct PeerVerifier(Arc<TlsShared>);

impl fmt::Debug for PeerVerifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PeerVerifier")
    }
}

impl ServerCertVerifier for PeerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let loaded = self.0.active.load();
        at_any_time(end_entity, intermediates, now, |at| {
            loaded.verify_server(end_entity, intermediates, at)
        })
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _cert: &CertificateDer<'_>,
        _dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(Error::General("only TLS 1.3 is supported between nodes".to_owned()))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.active.load().servers.verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.active.load().servers.supported_verify_schemes()
    }
}

/// Accepts any certificate. The answer to an inquiry is authenticated by its content.
#[derive(Debug)]
struct AnyIssuer(PeerVerifier);

impl ServerCertVerifier for AnyIssuer {
    fn verify_server_cert(
        &self,
        _end_entity: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        ServerCertVerifier::verify_tls12_signature(&self.0, message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        ServerCertVerifier::verify_tls13_signature(&self.0, message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        ServerCertVerifier::supported_verify_schemes(&self.0)
    }
}

impl ClientCertVerifier for PeerVerifier {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let loaded = self.0.active.load();
        at_any_time(end_entity, intermediates, now, |at| {
            loaded.verify_client(end_entity, intermediates, at)
        })
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _cert: &CertificateDer<'_>,
        _dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(Error::General("only TLS 1.3 is supported between nodes".to_owned()))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.active.load().clients.verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.active.load().clients.supported_verify_schemes()
    }
}

/// Presents the active certificate.
struct CertificateResolver(Arc<TlsShared>);

impl fmt::Debug for CertificateResolver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Presenter")
    }
}

impl ResolvesServerCert for CertificateResolver {
    fn resolve(&self, _client_hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&self.0.active.load().certificate))
    }
}

impl ResolvesClientCert for CertificateResolver {
    fn resolve(
        &self,
        _root_hint_subjects: &[&[u8]],
        _sigschemes: &[SignatureScheme],
    ) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&self.0.active.load().certificate))
    }

    fn has_certs(&self) -> bool {
        true
    }
}

/// The ALPN names of the supported protocol versions, the newest first.
fn alpn_protocols(speaks: Versions) -> Vec<Vec<u8>> {
    speaks.newest_first().map(|version| format!("{ALPN}{version}").into_bytes()).collect()
}

/// The protocol version negotiated in the handshake.
pub(crate) fn negotiated_version(connection: &Connection) -> Option<u8> {
    let data =
        connection.handshake_data()?.downcast::<quinn::crypto::rustls::HandshakeData>().ok()?;
    let name = String::from_utf8(data.protocol?).ok()?;
    name.strip_prefix(ALPN)?.parse().ok()
}

fn peer_chain(connection: &Connection) -> Option<Vec<CertificateDer<'static>>> {
    connection.peer_identity()?.downcast().ok().map(|chain| *chain)
}

/// Whether the SPIFFE id of the peer's verified certificate has one of these path segments; `None` without a certificate.
fn has_role(connection: &Connection, roles: &[&str]) -> Option<bool> {
    let chain = peer_chain(connection)?;
    let (_, parsed) = X509Certificate::from_der(chain.first()?).ok()?;
    let Ok(Some(names)) = parsed.subject_alternative_name() else { return Some(false) };
    Some(names.value.general_names.iter().any(|name| {
        let GeneralName::URI(uri) = name else { return false };
        uri.starts_with("spiffe://") && uri.split('/').any(|segment| roles.contains(&segment))
    }))
}

/// Whether the peer has the certificate of a follower or of a seed, or none.
pub(crate) fn has_follower_certificate(connection: &Connection) -> bool {
    has_role(connection, &["follower", "seed"]).unwrap_or(true)
}

/// Whether the peer has the certificate of a seed.
pub(crate) fn has_seed_certificate(connection: &Connection) -> bool {
    has_role(connection, &["seed"]).unwrap_or(false)
}

/// The exporter value that both ends of a connection sign; see [`super::identity`].
pub(crate) fn tls_exporter(connection: &Connection) -> Result<[u8; 32], String> {
    let mut value = [0; 32];
    connection
        .export_keying_material(&mut value, EXPORTER_LABEL, b"")
        .map_err(|_| "no TLS exporter value".to_owned())?;
    Ok(value)
}
