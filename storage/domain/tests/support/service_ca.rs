//! Sample values of every command and event of service CAs.

use conclave_domain::model::pki::command::{CaCommand, CaEvent, IntentionChange, KeptKey};
use conclave_domain::model::pki::issuance::SignedCertificate;
use conclave_domain::model::pki::records::{
    CaConfig, CaId, CertificateId, CrossCertificate, GenerationId, IntentionId, IssuedCertificate,
    LeafId, RevocationList, Serial, SigningMaterial,
};
use conclave_domain::model::records::Sealed;
use conclave_domain::types::time::{LogIndex, Timestamp};

use super::{account, acme, certificates, id};

const AT: Timestamp = Timestamp(1_767_225_600_000);

/// The CA of the service mesh.
pub(crate) fn ca_id() -> CaId {
    CaId { account: account("demo"), name: "connect".to_owned() }
}

fn generation(number: u32) -> GenerationId {
    GenerationId { ca: ca_id(), number }
}

fn certificate_id() -> CertificateId {
    CertificateId { ca: ca_id(), serial: Serial::from_bytes(&[1, 0x2c]).unwrap() }
}

fn config() -> CaConfig {
    CaConfig {
        provider: "consul".to_owned(),
        settings: "{\"LeafCertTTL\":\"72h\"}".to_owned(),
        sealed_settings: Sealed(vec![0, 255, 1]),
        provider_state: String::new(),
        force_without_cross_signing: true,
    }
}

/// What a generation signs with until a time.
pub(crate) fn signing_material(not_after: Timestamp) -> SigningMaterial {
    SigningMaterial {
        provider: "consul".to_owned(),
        root_pem: "root\n".to_owned(),
        intermediate_pem: "intermediate\n".to_owned(),
        cross_certificates: vec![CrossCertificate {
            pem: "cross\n".to_owned(),
            not_after: Timestamp(AT.0 + 300),
        }],
        key: Sealed(vec![7, 8]),
        not_after,
    }
}

fn kept_key() -> KeptKey {
    KeptKey {
        key: Sealed(vec![9, 10]),
        renew_at: AT,
        replaces: Some(Serial::from_bytes(&[5]).unwrap()),
    }
}

fn revocation_list() -> RevocationList {
    RevocationList { number: 300, der: vec![0x30, 0], next_update: AT }
}

fn intention() -> (IntentionId, Option<IntentionChange>) {
    let id = IntentionId {
        account: account("demo"),
        destination: "db".to_owned(),
        source: "*".to_owned(),
    };
    (id, Some(IntentionChange { allowed: true, description: "all may".to_owned() }))
}

/// One of every command.
pub(crate) fn ca_commands() -> Vec<CaCommand> {
    let (intention_id, change) = intention();
    vec![
        CaCommand::PublishGeneration { id: generation(2), material: signing_material(AT) },
        CaCommand::Configure {
            ca: ca_id(),
            trust_domain: "36cb52cd-4058-f811-0432-6798a240c5d3.consul".to_owned(),
            config: config(),
            based_on: LogIndex(300),
            activate: Some(2),
        },
        CaCommand::ReplaceIntermediate {
            id: generation(2),
            revision: 3,
            intermediate_pem: "next\n".to_owned(),
            not_after: AT,
        },
        CaCommand::RemoveGeneration { id: generation(1), force: true },
        CaCommand::Issue {
            id: certificate_id(),
            certificate: SignedCertificate {
                signed_by: (2, 3),
                profile: "web".to_owned(),
                names: vec!["URI:spiffe://x/svc/web".to_owned()],
                not_before: Timestamp(AT.0 - 300),
                not_after: AT,
                der: vec![0x30, 1, 0],
            },
            kept_key: Some(kept_key()),
        },
        CaCommand::PublishRevocationList {
            replaces: 299,
            id: generation(2),
            list: revocation_list(),
            revoked: vec![(certificate_id().serial, 4)],
        },
        CaCommand::ReportFailure { ca: ca_id(), reason: Some("vault is sealed".to_owned()) },
        CaCommand::SweepCertificates { ca: ca_id() },
        CaCommand::ChangeIntention { id: intention_id, change },
    ]
    .into_iter()
    .chain(certificates::commands().into_iter().map(|one| CaCommand::Certificate(Box::new(one))))
    .chain(acme::commands().into_iter().map(|one| CaCommand::Acme(Box::new(one))))
    .collect()
}

/// One of every event.
pub(crate) fn ca_events() -> Vec<CaEvent> {
    let (intention_id, change) = intention();
    let leaf = LeafId { ca: ca_id(), profile: "web".to_owned() };
    vec![
        CaEvent::GenerationPublished { id: generation(2), material: signing_material(AT) },
        CaEvent::Configured { ca: ca_id(), trust_domain: "x".to_owned(), config: config() },
        CaEvent::GenerationActivated { id: generation(2) },
        CaEvent::IntermediateReplaced {
            id: generation(2),
            intermediate_pem: "next\n".to_owned(),
            not_after: AT,
        },
        CaEvent::GenerationRemoved { id: generation(1) },
        CaEvent::CertificateIssued {
            id: certificate_id(),
            certificate: IssuedCertificate {
                generation: 2,
                profile: "web".to_owned(),
                requested_by: Some(id("host:app/web")),
                names: vec!["URI:spiffe://x/svc/web".to_owned()],
                not_before: Timestamp(AT.0 - 300),
                not_after: AT,
                issued: LogIndex(300),
                revocation: None,
            },
            der: vec![0x30, 1, 0],
            leaf: Some((leaf, kept_key(), 3)),
        },
        CaEvent::RevocationListPublished {
            id: generation(2),
            list: revocation_list(),
            revoked: vec![(certificate_id().serial, 4)],
        },
        CaEvent::FailureReported { ca: ca_id(), reason: None },
        CaEvent::CertificatesSwept { ca: ca_id(), serials: vec![certificate_id().serial] },
        CaEvent::IntentionChanged { id: intention_id, change },
    ]
    .into_iter()
    .chain(certificates::events().into_iter().map(CaEvent::Certificate))
    .chain(acme::events().into_iter().map(CaEvent::Acme))
    .collect()
}
