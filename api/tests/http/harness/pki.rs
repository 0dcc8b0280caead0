//! CAs and certificates of the tests.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use rcgen::{
    BasicConstraints, Certificate, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair,
    KeyUsagePurpose, SanType,
};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::sign::CertifiedKey;

pub(crate) type TestCa = CertifiedIssuer<'static, KeyPair>;
/// A certificate and those of the CAs between it and a trusted one.
pub(crate) type CertificateChain = Vec<CertificateDer<'static>>;

pub(crate) fn create_ca(name: &str) -> TestCa {
    create_ca_with(name, KeyPair::generate().unwrap(), |_| {})
}

/// A CA with this key, and with changes to its certificate.
pub(crate) fn create_ca_with(
    name: &str,
    key: KeyPair,
    change: impl FnOnce(&mut CertificateParams),
) -> TestCa {
    let mut params = CertificateParams::new(Vec::new()).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    change(&mut params);
    CertifiedIssuer::self_signed(params, key).unwrap()
}

/// A CA below another one, with changes to its certificate.
pub(crate) fn create_intermediate(
    issuer: &TestCa,
    name: &str,
    change: impl FnOnce(&mut CertificateParams),
) -> TestCa {
    let mut params = CertificateParams::new(Vec::new()).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    change(&mut params);
    CertifiedIssuer::signed_by(params, KeyPair::generate().unwrap(), issuer).unwrap()
}

/// A certificate with any content and a new key.
pub(crate) fn issue_certificate(ca: &TestCa, params: &CertificateParams) -> CertificateChain {
    let key = KeyPair::generate().unwrap();
    vec![params.signed_by(&key, ca).unwrap().der().clone()]
}

/// A new CA, and a certificate for a server with these names.
pub(crate) fn create_ca_and_server(names: &[&str]) -> (TestCa, Certificate, KeyPair) {
    let ca = create_ca("test");
    let key = KeyPair::generate().unwrap();
    let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
    let certificate = CertificateParams::new(names).unwrap().signed_by(&key, &ca).unwrap();
    (ca, certificate, key)
}

/// A new CA as PEM, and the certificate of a server on this machine with its key.
pub(crate) fn ca_and_server_certificate() -> (String, Arc<CertifiedKey>) {
    let (ca, certificate, key) = create_ca_and_server(&["localhost", "127.0.0.1", "idp.example"]);
    (ca.pem(), certified_key(certificate.der(), &key))
}

/// A certificate with its key, as a server presents it.
pub(crate) fn certified_key(
    certificate: &CertificateDer<'static>,
    key: &KeyPair,
) -> Arc<CertifiedKey> {
    let key = PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(key.serialize_der()));
    let provider = rustls::crypto::aws_lc_rs::default_provider();
    Arc::new(CertifiedKey::from_der(vec![certificate.clone()], key, &provider).unwrap())
}

pub(crate) fn uri_san(uri: &str) -> SanType {
    SanType::URI(uri.try_into().unwrap())
}

/// The value of the header in which a proxy passes on a client certificate.
pub(crate) fn certificate_header(certificate: &CertificateDer<'_>) -> String {
    let text = STANDARD.encode(certificate);
    let pem = format!("-----BEGIN CERTIFICATE-----\n{text}\n-----END CERTIFICATE-----\n");
    utf8_percent_encode(&pem, NON_ALPHANUMERIC).to_string()
}
