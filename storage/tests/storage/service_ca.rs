//! A row of every table of service CAs.

use conclave_domain::model::effect::CaRow;
use conclave_domain::model::pki::acme::records::{
    AcmeAccount, AcmeAuthorization, AcmeBinding, AcmeId, AcmeIdentifier, AcmeOrder,
    AuthorizationStatus, ChallengeError, SpentId,
};
use conclave_domain::model::pki::issuance::{
    Declaration, DeclaredCertificate, Issuance, JwtKey, JwtKeyId, KeyDigest, Protocol,
    SigningRequest,
};
use conclave_domain::model::pki::records::{
    CaConfig, CaFailure, CaGeneration, CaId, CertificateId, CrossCertificate, GenerationId,
    GenerationStatus, Intention, IntentionId, IssuedCertificate, Leaf, LeafId, Revocation,
    RevocationList, Serial, ServiceCa, SigningMaterial,
};
use conclave_domain::model::records::Sealed;
use conclave_domain::rules::pki::policy::profile::ChallengeType;
use conclave_domain::types::id::ResourceKind;
use conclave_domain::types::time::{LogIndex, Timestamp};

use crate::fixtures::{account, id};

/// The rows, in the order of their tables.
pub(crate) fn rows() -> Vec<CaRow> {
    let at = Timestamp(1_700_000_000_123);
    let ca = CaId { account: account("acme"), name: "connect".to_owned() };
    let generation = GenerationId { ca: ca.clone(), number: 258 };
    let certificate =
        CertificateId { ca: ca.clone(), serial: Serial::from_bytes(&[1, 0x2c]).unwrap() };
    let config = CaConfig {
        provider: "vault".to_owned(),
        settings: "{}".to_owned(),
        sealed_settings: Sealed(vec![0xaa, 0xbb]),
        provider_state: "{\"a\":\"b\"}".to_owned(),
        force_without_cross_signing: true,
    };
    let material = SigningMaterial {
        provider: "vault".to_owned(),
        root_pem: "root".to_owned(),
        intermediate_pem: "intermediate".to_owned(),
        cross_certificates: vec![CrossCertificate { pem: "cross".to_owned(), not_after: at }],
        key: Sealed(vec![0xcc]),
        not_after: at,
    };
    vec![
        CaRow::Ca(
            ca.clone(),
            ServiceCa {
                config,
                trust_domain: "x.consul".to_owned(),
                created: LogIndex(300),
                modified: LogIndex(301),
                generations_modified: LogIndex(302),
                failure: Some(CaFailure { reason: "sealed".to_owned(), since: at }),
            },
        ),
        CaRow::Generation(
            generation.clone(),
            CaGeneration {
                material,
                status: GenerationStatus::Retired { since: at },
                created: LogIndex(300),
                revision: 1,
                signs_since: at,
            },
        ),
        CaRow::Certificate(
            certificate.clone(),
            IssuedCertificate {
                generation: 258,
                profile: "web".to_owned(),
                requested_by: Some(id(ResourceKind::Host, "app/web")),
                names: vec!["DNS:web".to_owned()],
                not_before: at,
                not_after: Timestamp(at.0 + 1),
                issued: LogIndex(303),
                revocation: Some(Revocation { at, reason: 4 }),
            },
        ),
        CaRow::CertificateDer(certificate.clone(), vec![0x30, 0]),
        CaRow::Leaf(
            LeafId { ca, profile: "web".to_owned() },
            Leaf {
                serial: certificate.serial,
                key: Sealed(vec![0xdd]),
                signed_by: (258, 1),
                intermediate_pem: "intermediate".to_owned(),
                renew_at: at,
                modified: LogIndex(303),
            },
        ),
        CaRow::RevocationList(
            generation,
            RevocationList { number: 300, der: vec![0x30, 0], next_update: at },
        ),
        CaRow::Intention(
            IntentionId {
                account: account("acme"),
                destination: "db".to_owned(),
                source: "web".to_owned(),
            },
            Intention {
                allowed: true,
                description: "needs it".to_owned(),
                created_at: at,
                modified_at: Timestamp(at.0 + 1),
                created: LogIndex(300),
                modified: LogIndex(301),
            },
        ),
    ]
    .into_iter()
    .chain(rows_of_certificates(at))
    .chain(rows_of_acme(at))
    .collect()
}

fn rows_of_certificates(at: Timestamp) -> Vec<CaRow> {
    let ca = CaId { account: account("acme"), name: "internal".to_owned() };
    let certificate =
        CertificateId { ca: ca.clone(), serial: Serial::from_bytes(&[1, 0x2c]).unwrap() };
    vec![
        CaRow::Issuance(
            certificate.clone(),
            Issuance {
                protocol: Protocol::Acme,
                key: KeyDigest([7; 16]),
                replaces: Some(certificate.serial),
            },
        ),
        CaRow::Declaration(
            id(ResourceKind::Policy, "apic/web"),
            Declaration {
                current: Some(DeclaredCertificate {
                    id: certificate,
                    generation: 258,
                    settings: [1; 16],
                    roots: [2; 16],
                    version: 3,
                    renew_at: at,
                    written_at: at,
                    written: LogIndex(303),
                }),
                failure: Some(CaFailure { reason: "no right".to_owned(), since: at }),
            },
        ),
        CaRow::JwtKey(
            JwtKeyId { ca: ca.clone(), number: 258 },
            JwtKey {
                public_key: vec![4, 1],
                key: Sealed(vec![0xee]),
                signs_since: at,
                created: LogIndex(304),
            },
        ),
        CaRow::SigningRequest(
            ca,
            SigningRequest { pem: "request".to_owned(), key: Sealed(vec![0xff]), created_at: at },
        ),
    ]
}

fn rows_of_acme(at: Timestamp) -> Vec<CaRow> {
    let acme_id = |text: &str| AcmeId { account: account("acme"), id: text.to_owned() };
    let host = id(ResourceKind::Host, "app/web");
    let authorization = AcmeAuthorization {
        status: AuthorizationStatus::Invalid,
        token: "token".to_owned(),
        challenge: Some(ChallengeType::Dns01),
        error: Some(ChallengeError { kind: "dns".to_owned(), detail: "none".to_owned() }),
        changed_at: at,
    };
    vec![
        CaRow::AcmeBinding(
            acme_id("kid"),
            AcmeBinding {
                host: host.clone(),
                key: Sealed(vec![0xab]),
                uses_left: 300,
                expires_at: at,
            },
        ),
        CaRow::AcmeAccount(
            acme_id("account"),
            AcmeAccount {
                host: host.clone(),
                jwk: "{}".to_owned(),
                thumbprint: [3; 32],
                key: KeyDigest([4; 16]),
                contacts: vec!["mailto:a@example.com".to_owned()],
                is_deactivated: true,
                created_at: at,
            },
        ),
        CaRow::AcmeOrder(
            acme_id("order"),
            AcmeOrder {
                owner: "account".to_owned(),
                host,
                ca: CaId { account: account("acme"), name: "internal".to_owned() },
                profile: "web".to_owned(),
                identifiers: vec![AcmeIdentifier {
                    is_address: true,
                    value: "10.0.0.1".to_owned(),
                }],
                authorizations: vec![authorization],
                expires_at: at,
                not_after: Some(at),
                replaces: Serial::from_bytes(&[5]),
                certificate: None,
                created_at: at,
            },
        ),
        CaRow::Spent(SpentId { account: account("acme"), value: [9; 16] }, at),
    ]
}
