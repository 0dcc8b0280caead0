//! The generations and revocation lists of CAs, and the service mesh.

use conclave_domain::model::command::Command;
use conclave_domain::model::feature_level::SERVICE_CAS;
use conclave_domain::model::pki::command::{CaCommand, IntentionChange, KeptKey};
use conclave_domain::model::pki::issuance::SignedCertificate;
use conclave_domain::model::pki::records::{
    CaConfig, CaId, CertificateId, CrossCertificate, GenerationId, IntentionId, LeafId,
    RevocationList, Serial, SigningMaterial,
};

use crate::context::{Context, DAY, HOUR, Proposal, by_node};
use crate::script::Workload;

pub(super) const WORKLOAD: Workload = Workload {
    weight: 2,
    level: SERVICE_CAS,
    setup: &[publish_mesh, activate_mesh],
    scripts: &[
        (3, &[issue]),
        (2, &[issue, revoke_in_mesh]),
        (2, &[issue, publish_mesh, activate_mesh, remove_generation, revoke_in_mesh]),
        (1, &[replace_intermediate]),
        (1, &[report_failure]),
        (1, &[sweep]),
        (2, &[change_intention]),
    ],
};

fn mesh(cx: &Context<'_>) -> CaId {
    CaId::mesh(cx.account.clone())
}

pub(super) fn publish(cx: &Context<'_>, ca: CaId) -> Option<Proposal> {
    let number = cx.state.service_cas().generations(&ca).last().map_or(1, |(newest, _)| newest + 1);
    let material = SigningMaterial {
        provider: "consul".into(),
        root_pem: cx.word(),
        intermediate_pem: cx.word(),
        cross_certificates: vec![CrossCertificate { pem: "cross".into(), not_after: cx.expiry() }],
        key: cx.sealed(),
        not_after: cx.in_seconds(365 * DAY),
    };
    by_node(Command::ServiceCa(CaCommand::PublishGeneration {
        id: GenerationId { ca, number },
        material,
    }))
}

pub(super) fn activate(cx: &Context<'_>, ca: CaId) -> Option<Proposal> {
    let cas = cx.state.service_cas();
    let activate = cas.generations(&ca).last().map(|(newest, _)| newest).filter(|_| !cx.one_in(12));
    let based_on = cas.ca(&ca).map_or_default(|present| present.modified);
    let config = CaConfig {
        provider: "consul".into(),
        settings: "{}".into(),
        sealed_settings: cx.sealed(),
        provider_state: String::new(),
        force_without_cross_signing: false,
    };
    by_node(Command::ServiceCa(CaCommand::Configure {
        ca,
        trust_domain: "example.org".into(),
        config,
        based_on,
        activate,
    }))
}

/// A certificate of the CA's active generation.
pub(super) fn sign(
    cx: &Context<'_>,
    ca: CaId,
    profile: &str,
    names: Vec<String>,
) -> Option<(CertificateId, SignedCertificate)> {
    let (number, generation) = cx.state.service_cas().active_generation(&ca)?;
    let certificate = SignedCertificate {
        signed_by: (number, generation.revision),
        profile: profile.into(),
        names,
        not_before: cx.now,
        not_after: cx.in_seconds(cx.one_of([5, HOUR, HOUR, 2 * DAY])),
        der: cx.bytes::<2>().into(),
    };
    Some((CertificateId { ca, serial: Serial(cx.bytes()) }, certificate))
}

/// Revokes the newest certificate in the list of the active generation.
pub(super) fn revoke(cx: &Context<'_>, ca: &CaId) -> Option<Proposal> {
    let cas = cx.state.service_cas();
    let (serial, _) = cas.certificates(ca).max_by_key(|(_, certificate)| certificate.issued)?;
    let id = GenerationId { ca: ca.clone(), number: cas.active_generation(ca)?.0 };
    let replaces = cas.revocation_list(&id).map_or(0, |list| list.number);
    let list = RevocationList { number: replaces + 1, der: vec![0x30], next_update: cx.expiry() };
    let revoked = vec![(*serial, cx.one_of([0, 1, 2, 3, 4, 5, 9]))];
    cx.by_admin(Command::ServiceCa(CaCommand::PublishRevocationList {
        id,
        replaces,
        list,
        revoked,
    }))
}

fn publish_mesh(cx: &Context<'_>) -> Option<Proposal> {
    publish(cx, mesh(cx))
}

fn activate_mesh(cx: &Context<'_>) -> Option<Proposal> {
    activate(cx, mesh(cx))
}

fn revoke_in_mesh(cx: &Context<'_>) -> Option<Proposal> {
    revoke(cx, &mesh(cx))
}

fn issue(cx: &Context<'_>) -> Option<Proposal> {
    let service = cx.one_of(["web", "db"]);
    let (id, certificate) =
        sign(cx, mesh(cx), service, vec![format!("URI:spiffe://example.org/{service}")])?;
    let replaces = cx
        .state
        .service_cas()
        .leaf(&LeafId { ca: mesh(cx), profile: service.into() })
        .map(|leaf| leaf.serial);
    let kept_key =
        cx.one_in(2).then(|| KeptKey { key: cx.sealed(), renew_at: cx.expiry(), replaces });
    cx.by_admin(Command::ServiceCa(CaCommand::Issue { id, certificate, kept_key }))
}

fn remove_generation(cx: &Context<'_>) -> Option<Proposal> {
    let (active, _) = cx.state.service_cas().active_generation(&mesh(cx))?;
    let id = GenerationId { ca: mesh(cx), number: active - u32::from(!cx.one_in(8)) };
    cx.by_admin(Command::ServiceCa(CaCommand::RemoveGeneration { id, force: !cx.one_in(4) }))
}

fn replace_intermediate(cx: &Context<'_>) -> Option<Proposal> {
    let ca = mesh(cx);
    let (number, generation) = cx.pick(cx.state.service_cas().generations(&ca))?;
    by_node(Command::ServiceCa(CaCommand::ReplaceIntermediate {
        id: GenerationId { ca: mesh(cx), number },
        revision: generation.revision,
        intermediate_pem: cx.word(),
        not_after: cx.in_seconds(90 * DAY),
    }))
}

fn report_failure(cx: &Context<'_>) -> Option<Proposal> {
    by_node(Command::ServiceCa(CaCommand::ReportFailure {
        ca: mesh(cx),
        reason: cx.one_in(2).then(|| "unreachable".into()),
    }))
}

fn sweep(cx: &Context<'_>) -> Option<Proposal> {
    by_node(Command::ServiceCa(CaCommand::SweepCertificates { ca: mesh(cx) }))
}

fn change_intention(cx: &Context<'_>) -> Option<Proposal> {
    let id = IntentionId {
        account: cx.account.clone(),
        destination: "db".into(),
        source: cx.one_of(["web", "web", "*", ""]).into(),
    };
    let change = (!cx.one_in(3))
        .then(|| IntentionChange { allowed: cx.one_in(2), description: String::new() });
    cx.by_admin(Command::ServiceCa(CaCommand::ChangeIntention { id, change }))
}
