//! Generates chains with rcgen, which shares no code with the writer under test.

use conclave_domain::types::time::Timestamp;
use conclave_x509::{Certificate, PathError, Trust};
use rcgen::{
    BasicConstraints, CertificateParams, CidrSubnet, CustomExtension, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, GeneralSubtree, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    NameConstraints,
};
use time::{Duration, OffsetDateTime};

/// The time of validation, in seconds.
pub(crate) const NOW: i64 = 1_800_000_000;

/// How one certificate differs from a valid one. The leaf is for `a.corp.example` and `10.0.0.1`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Variation {
    P384,
    P521,
    Ed25519,
    Rsa,
    Expired,
    NotYetValid,
    UnknownExtension,
    UnknownCriticalExtension,
    SignedByAnotherKey,
    NoAuthorityKeyId,
    NotCa,
    NoKeyUsage,
    NoKeyCertSign,
    PathLength(u8),
    Permits(&'static str),
    Excludes(&'static str),
    PermitsNetwork(u8),
    ExcludesNetwork(u8),
    OnlyServers,
    OnlyClients,
    Missing,
}

/// Variations by position. The leaf is at 0, and the root is the last of `length` certificates.
#[derive(Debug, Clone)]
pub(crate) struct Recipe {
    pub(crate) length: usize,
    pub(crate) variations: Vec<(usize, Variation)>,
}

pub(crate) struct Chain {
    pub(crate) leaf: Certificate,
    pub(crate) intermediates: Vec<Certificate>,
    pub(crate) root: Certificate,
}

impl Chain {
    pub(crate) fn validate(&self) -> Result<(), PathError> {
        let trust = Trust::new(
            std::slice::from_ref(&self.root),
            &self.intermediates,
            Timestamp(NOW * 1000),
        );
        trust.validate_leaf(&self.leaf).map(drop)
    }
}

impl Recipe {
    pub(crate) fn build(&self) -> Chain {
        let mut issuer: Option<(CertificateParams, KeyPair)> = None;
        let mut certificates = Vec::new();
        for position in (0..self.length).rev() {
            let own: Vec<Variation> = self
                .variations
                .iter()
                .filter(|(at, _)| *at == position)
                .map(|(_, one)| *one)
                .collect();
            let (mut params, key) = (valid_params(position), key_for(&own));
            for variation in &own {
                apply(*variation, &mut params);
            }
            let signed = match issuer {
                None => params.self_signed(&key),
                Some((above, _)) if own.contains(&Variation::SignedByAnotherKey) => {
                    params.signed_by(&key, &Issuer::new(above, key_for(&[])))
                }
                Some((above, above_key)) => params.signed_by(&key, &Issuer::new(above, above_key)),
            };
            if !own.contains(&Variation::Missing) {
                certificates.push(Certificate::from_der(signed.unwrap().der()).unwrap());
            }
            issuer = Some((params, key));
        }
        let (leaf, root) = (certificates.pop().unwrap(), certificates.remove(0));
        Chain { leaf, intermediates: certificates, root }
    }
}

fn day(offset: i64) -> OffsetDateTime {
    OffsetDateTime::from_unix_timestamp(NOW).unwrap() + Duration::days(offset)
}

fn valid_params(position: usize) -> CertificateParams {
    let names = if position == 0 {
        vec!["a.corp.example".to_owned(), "10.0.0.1".to_owned()]
    } else {
        Vec::new()
    };
    let mut params = CertificateParams::new(names).unwrap();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, format!("level {position}"));
    (params.not_before, params.not_after) = (day(-10), day(10));
    params.use_authority_key_identifier_extension = true;
    // The identifier is independent of the key, so that only the signature reveals another key.
    params.key_identifier_method =
        rcgen::KeyIdMethod::PreSpecified(position.to_be_bytes().to_vec());
    if position == 0 {
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    } else {
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    }
    params
}

fn key_for(variations: &[Variation]) -> KeyPair {
    if variations.contains(&Variation::Rsa) {
        return KeyPair::from_pem(include_str!("../data/rsa.pkcs1.pem")).unwrap();
    }
    let algorithms = [
        (Variation::P384, &rcgen::PKCS_ECDSA_P384_SHA384),
        (Variation::P521, &rcgen::PKCS_ECDSA_P521_SHA512),
        (Variation::Ed25519, &rcgen::PKCS_ED25519),
    ];
    let chosen = algorithms.into_iter().find(|(variation, _)| variations.contains(variation));
    KeyPair::generate_for(chosen.map_or(&rcgen::PKCS_ECDSA_P256_SHA256, |(_, algorithm)| algorithm))
        .unwrap()
}

fn apply(variation: Variation, params: &mut CertificateParams) {
    let mut constrain = |is_permitted: bool, subtree: GeneralSubtree| {
        let empty =
            NameConstraints { permitted_subtrees: Vec::new(), excluded_subtrees: Vec::new() };
        let all = params.name_constraints.get_or_insert(empty);
        let subtrees =
            if is_permitted { &mut all.permitted_subtrees } else { &mut all.excluded_subtrees };
        subtrees.push(subtree);
    };
    let network =
        |first: u8| GeneralSubtree::IpAddress(CidrSubnet::from_v4_prefix([first, 0, 0, 0], 8));
    match variation {
        Variation::Permits(domain) => constrain(true, GeneralSubtree::DnsName(domain.to_owned())),
        Variation::Excludes(domain) => constrain(false, GeneralSubtree::DnsName(domain.to_owned())),
        Variation::PermitsNetwork(first) => constrain(true, network(first)),
        Variation::ExcludesNetwork(first) => constrain(false, network(first)),
        Variation::Expired => params.not_after = day(-1),
        Variation::NotYetValid => params.not_before = day(1),
        Variation::UnknownExtension | Variation::UnknownCriticalExtension => {
            let is_critical = variation == Variation::UnknownCriticalExtension;
            let mut extension = CustomExtension::from_oid_content(
                &[1, 3, 6, 1, 4, 1, 32473, is_critical.into()],
                vec![5, 0],
            );
            extension.set_criticality(is_critical);
            params.custom_extensions.push(extension);
        }
        Variation::NoAuthorityKeyId => params.use_authority_key_identifier_extension = false,
        Variation::NotCa => params.is_ca = IsCa::ExplicitNoCa,
        Variation::NoKeyUsage => params.key_usages.clear(),
        Variation::NoKeyCertSign => params.key_usages = vec![KeyUsagePurpose::DigitalSignature],
        Variation::PathLength(below) => {
            params.is_ca = IsCa::Ca(BasicConstraints::Constrained(below));
        }
        Variation::OnlyServers => {
            params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        }
        Variation::OnlyClients => {
            params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        }
        Variation::P384
        | Variation::P521
        | Variation::Ed25519
        | Variation::Rsa
        | Variation::SignedByAnotherKey
        | Variation::Missing => {}
    }
}
