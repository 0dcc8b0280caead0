//! CSRs of other tools are understood, and those that cannot be verified are refused with the true reason.

use conclave_domain::model::pki::names::SubjectName;
use conclave_domain::rules::pki::policy::profile::KeyType;
use conclave_x509::{CSR_BYTES_MAX, Csr, CsrError, Name, PrivateKey, write_csr};
use rustls_pki_types::CertificateSigningRequestDer;
use rustls_pki_types::pem::PemObject as _;

use crate::data::data;

#[test]
fn most_specific_common_name_is_read_from_any_string_type() {
    for name in ["sha512.csr", "directory.csr", "bmpstring.csr"] {
        let csr = Csr::read(&data(name)).unwrap();
        assert_eq!(csr.subject.common_name().as_deref(), Some("a.corp.example"), "{name}");
        assert!(!csr.asks_for_ca);
    }
    assert!(Csr::read(&data("ca.csr")).unwrap().asks_for_ca);
}

#[test]
fn unsupported_signature_is_not_called_invalid() {
    assert!(matches!(Csr::read(&data("sha3.csr")), Err(CsrError::UnsupportedSignature(_))));

    let mut der =
        CertificateSigningRequestDer::from_pem_slice(&data("sha512.csr")).unwrap().to_vec();
    assert!(Csr::read(&der).is_ok());
    *der.last_mut().unwrap() ^= 1;
    assert_eq!(Csr::read(&der).unwrap_err(), CsrError::WrongSignature);
}

#[test]
fn written_csr_is_read_back_for_every_key_type() {
    let names = [SubjectName::host("a.corp.example"), SubjectName::host("10.0.0.1")];
    for key_type in
        [KeyType::EcP256, KeyType::EcP384, KeyType::EcP521, KeyType::Ed25519, KeyType::Rsa(2048)]
    {
        let key = PrivateKey::generate(key_type).unwrap();
        let csr =
            Csr::read(write_csr(&key, &Name::empty(), &names, false).unwrap().as_bytes()).unwrap();
        assert_eq!((csr.key_type, &csr.public_key), (key_type, key.public_key()));
        assert_eq!(csr.alternative_names.names, names);
    }
}

#[test]
fn oversized_or_repeated_csr_is_refused() {
    assert!(matches!(Csr::read(&vec![b' '; CSR_BYTES_MAX + 1]), Err(CsrError::TooLarge(_))));
    let two = [data("sha512.csr"), data("ca.csr")].concat();
    assert!(matches!(Csr::read(&two), Err(CsrError::Unreadable(_))));
}
