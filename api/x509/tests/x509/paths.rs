//! Path validation accepts what clients accept, and names the reason for the rest.

use conclave_domain::model::pki::names::SubjectName;
use conclave_domain::rules::pki::policy::profile::KeyType;
use conclave_domain::types::time::Timestamp;
use conclave_x509::{
    Issuer, Name, PathError, PrivateKey, Purpose, Template, Trust, WriteError, file, new_serial,
};

use crate::chains::{NOW, Recipe, Variation};
use crate::data::data;

#[test]
fn serial_numbers_are_unique_and_sorted_by_time() {
    let serial = |millis| new_serial(Timestamp(NOW * 1000 + millis)).unwrap();
    assert_ne!(serial(0), serial(0));
    assert!((0..300).map(serial).is_sorted());
    assert_eq!(new_serial(Timestamp(0)).unwrap().significant().len(), 16);
}

/// Validates a leaf (0), two intermediates (1 and 2) and a root (3).
fn validate(position: usize, variation: Variation) -> Result<(), PathError> {
    Recipe { length: 4, variations: vec![(position, variation)] }.build().validate()
}

#[test]
fn valid_chains_are_accepted() {
    use Variation::{
        Ed25519, Excludes, ExcludesNetwork, NoAuthorityKeyId, NoKeyUsage, OnlyServers, P384, P521,
        PathLength, Permits, PermitsNetwork, Rsa, UnknownExtension,
    };
    let harmless = [
        P384,
        P521,
        Ed25519,
        Rsa,
        UnknownExtension,
        NoAuthorityKeyId,
        NoKeyUsage,
        OnlyServers,
        PathLength(2),
        Permits("corp.example"),
        Permits(".corp.example"),
        Excludes("b.corp.example"),
        PermitsNetwork(10),
        ExcludesNetwork(11),
    ];
    for variation in harmless {
        for position in 1..4 {
            assert_eq!(validate(position, variation), Ok(()), "{variation:?} at {position}");
        }
    }
}

#[test]
fn each_fault_of_a_ca_is_reported_as_what_it_is() {
    type IsExpected = fn(&PathError) -> bool;
    let is_name: IsExpected = |error| matches!(error, PathError::NameConstraint { .. });
    let faults: [(Variation, IsExpected); 11] = [
        (Variation::Expired, |error| matches!(error, PathError::Expired { .. })),
        (Variation::NotYetValid, |error| matches!(error, PathError::NotYetValid { .. })),
        (Variation::NotCa, |error| matches!(error, PathError::NotCa { .. })),
        (Variation::NoKeyCertSign, |error| matches!(error, PathError::KeyUsage { .. })),
        (Variation::PathLength(0), |error| matches!(error, PathError::PathLength { .. })),
        (Variation::OnlyClients, |error| matches!(error, PathError::ExtendedKeyUsage { .. })),
        (Variation::UnknownCriticalExtension, |error| {
            matches!(error, PathError::CriticalExtension { .. })
        }),
        (Variation::Permits("orp.example"), is_name),
        (Variation::Excludes("corp.example"), is_name),
        (Variation::PermitsNetwork(11), is_name),
        (Variation::ExcludesNetwork(10), is_name),
    ];
    for (variation, is_expected) in faults {
        for position in [2, 3] {
            let error = validate(position, variation).unwrap_err();
            assert!(is_expected(&error), "{variation:?} at {position}: {error}");
        }
    }
    assert!(matches!(validate(2, Variation::Missing), Err(PathError::UnknownIssuer { .. })));
    assert!(matches!(
        validate(1, Variation::SignedByAnotherKey),
        Err(PathError::WrongIssuer { .. })
    ));
}

#[test]
fn p521_root_with_sha512_from_openssl_is_verified() {
    let chain = file::certificates(&data("chain.p7b")).unwrap();
    assert!(Trust::new(&chain[1..], &[], chain[0].not_before).validate_leaf(&chain[0]).is_ok());
}

#[test]
fn issuer_refuses_to_return_a_certificate_that_its_path_forbids() {
    let (key, now) = (PrivateKey::generate(KeyType::EcP256).unwrap(), Timestamp(NOW * 1000));
    let (public_key, domains) = (key.public_key().clone(), ["corp.example".to_owned()]);
    let root = Template {
        serial: new_serial(now).unwrap(),
        subject: Name::with_common_name("root"),
        names: &[],
        public_key: &public_key,
        not_before: now,
        not_after: Timestamp(now.0 + 60_000),
        purpose: Purpose::Ca { path_length: Some(0), domains: &domains, crl_url: None },
    };
    let roots = [root.self_sign(&key).unwrap()];
    let issuer =
        Issuer::new(Trust::new(&roots, &[], now).validate_ca(&roots[0]).unwrap(), key).unwrap();
    let issue = |name: &str, purpose| {
        let (names, not_after) = ([SubjectName::host(name)], Timestamp(now.0 + 120_000));
        issuer.issue(
            Template { subject: Name::empty(), names: &names, not_after, purpose, ..root.clone() },
            now,
        )
    };
    let leaf = Purpose::Leaf { usage: None, crl_url: None };

    assert_eq!(issue("a.corp.example", leaf).unwrap().not_after, roots[0].not_after);
    assert!(matches!(
        issue("a.other.example", leaf),
        Err(WriteError::Rejected(PathError::NameConstraint { .. }))
    ));
    let (subject, names) = (Name::with_common_name("10.0.0.1"), [SubjectName::host("10.0.0.1")]);
    let address_as_common_name = Template { subject, names: &names, purpose: leaf, ..root.clone() };
    assert!(issuer.issue(address_as_common_name, now).is_err(), "OpenSSL checks it as a DNS name");
    assert!(matches!(
        issue("a.corp.example", root.purpose),
        Err(WriteError::Rejected(PathError::PathLength { .. }))
    ));
}
