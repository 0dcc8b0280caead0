//! CAs, profiles and certificates that policies declare.

use conclave_domain::model::command::Command;
use conclave_domain::model::feature_level::CERTIFICATE_SERVICE;
use conclave_domain::model::pki::certificate_command::{
    CertificateCommand, DeclaredMaterial, DeclaredValue,
};
use conclave_domain::model::pki::command::CaCommand;
use conclave_domain::model::pki::issuance::{
    Issuance, JwtKey, JwtKeyId, KeyDigest, Protocol, SigningRequest,
};
use conclave_domain::model::pki::kinds::CertificateUsage;
use conclave_domain::model::pki::records::{CaId, Serial};
use conclave_domain::rules::pki::policy::profile::conjur_names;
use conclave_domain::types::time::LogIndex;

use super::pki::{self, sign};
use crate::context::{Context, Proposal, by_node};
use crate::script::Workload;

pub(super) const WORKLOAD: Workload = Workload {
    weight: 3,
    level: CERTIFICATE_SERVICE,
    setup: &[declare, publish, activate],
    scripts: &[
        (4, &[issue, issue]),
        (1, &[issue_for_host]),
        (1, &[issue, revoke]),
        (3, &[issue_declared, write_roots, renew]),
        (1, &[report, forget]),
        (1, &[record_shown]),
        (1, &[sweep]),
        (1, &[add_jwt_key, add_jwt_key, remove_jwt_key]),
        (1, &[set_signing_request]),
        (2, &[remove_ca, issue, undeclare, revoke, remove_ca, declare]),
        (1, &[undeclare, remove_ca, declare, publish, activate]),
    ],
};

const POLICY: &str = "
- !webservice {id: conjur/internal/ca, annotations: {ca/max_ttl: P30D}}
- &profiles
  - !webservice {id: conjur/internal/ca/web, annotations: {ca/dns: .example.org, ca/ip: 192.0.2.0/24}}
  - !webservice {id: conjur/internal/ca/proven, annotations: {ca/dns: .example.org, ca/challenge: http-01}}
  - !webservice {id: conjur/internal/ca/svid, annotations: {ca/uri: 'spiffe://example.org/{host}', ca/max_ttl: P1D}}
- !policy
  id: site
  annotations: {certificate/profile: internal/web, certificate/names: www.example.org}
  body: [!variable tls.crt, !variable tls.key, !variable ca.crt]
- !permit {role: [!layer apps, !policy site], privileges: [read, sign, issue], resources: *profiles}
- !permit {role: !layer apps, privilege: sign, resource: !webservice conjur/internal/ca}
";

const DECLARATION: &str = "policy:site";
pub(super) const NAME: &str = "DNS:www.example.org";

pub(super) fn ca(cx: &Context<'_>) -> CaId {
    CaId { account: cx.account.clone(), name: "internal".into() }
}

pub(super) fn wrap(command: CertificateCommand) -> Command {
    Command::ServiceCa(CaCommand::Certificate(Box::new(command)))
}

pub(super) fn issuance(cx: &Context<'_>, protocol: Protocol) -> Issuance {
    Issuance {
        protocol,
        key: KeyDigest(if cx.one_in(6) { [0; 16] } else { cx.bytes() }),
        replaces: None,
    }
}

pub(super) fn declare(cx: &Context<'_>) -> Option<Proposal> {
    cx.update(POLICY)
}

fn undeclare(cx: &Context<'_>) -> Option<Proposal> {
    cx.delete("!webservice conjur/internal/ca")
}

pub(super) fn publish(cx: &Context<'_>) -> Option<Proposal> {
    pki::publish(cx, ca(cx))
}

pub(super) fn activate(cx: &Context<'_>) -> Option<Proposal> {
    pki::activate(cx, ca(cx))
}

fn revoke(cx: &Context<'_>) -> Option<Proposal> {
    pki::revoke(cx, &ca(cx))
}

fn issue(cx: &Context<'_>) -> Option<Proposal> {
    let (profile, name, usage) = match cx.below(8) {
        0 => ("proven", NAME, CertificateUsage::Server),
        1 => (
            "web",
            cx.one_of(["DNS:example.com", "DNS:*.example.org", "DNS:api.example.org", "www"]),
            CertificateUsage::Server,
        ),
        2..5 => (
            "svid",
            "URI:spiffe://example.org/web",
            cx.one_of([CertificateUsage::Both, CertificateUsage::Server]),
        ),
        _ => ("web", cx.one_of([NAME, "IP:192.0.2.9"]), CertificateUsage::Server),
    };
    let (id, certificate) = sign(cx, ca(cx), profile, vec![name.into()])?;
    let issuance = issuance(cx, Protocol::Vault);
    cx.by(
        "host:web",
        wrap(CertificateCommand::Issue {
            id,
            certificate,
            issuance,
            usage,
            has_new_key: cx.one_in(2),
            order: None,
        }),
    )
}

fn issue_for_host(cx: &Context<'_>) -> Option<Proposal> {
    let (_, names) = conjur_names(&ca(cx), &cx.id("host:db")).ok()?;
    let (id, certificate) = sign(cx, ca(cx), "", names.iter().map(ToString::to_string).collect())?;
    let (issuance, usage) = (issuance(cx, Protocol::Conjur), CertificateUsage::Both);
    cx.by(
        "host:db",
        wrap(CertificateCommand::Issue {
            id,
            certificate,
            issuance,
            usage,
            has_new_key: false,
            order: None,
        }),
    )
}

fn material(cx: &Context<'_>) -> DeclaredMaterial {
    let values = ["tls.crt", "tls.key", "ca.crt"].map(|name| DeclaredValue {
        variable: cx.id(&format!("variable:site/{name}")),
        value: cx.sealed(),
        fingerprint: cx.value().fingerprint.0,
    });
    DeclaredMaterial {
        values: values.into(),
        settings: [1; 16],
        roots: cx.bytes(),
        renew_at: cx.expiry(),
    }
}

fn declared_serial(cx: &Context<'_>) -> Option<Serial> {
    Some(cx.state.service_cas().declaration(&cx.id(DECLARATION))?.current.as_ref()?.id.serial)
}

fn issue_declared(cx: &Context<'_>) -> Option<Proposal> {
    let (id, certificate) = sign(cx, ca(cx), "web", vec![NAME.into()])?;
    let issuance = Issuance { replaces: declared_serial(cx), ..issuance(cx, Protocol::Policy) };
    by_node(wrap(CertificateCommand::IssueDeclared {
        policy: cx.id(DECLARATION),
        id,
        certificate,
        issuance,
        usage: CertificateUsage::Server,
        material: material(cx),
    }))
}

fn write_roots(cx: &Context<'_>) -> Option<Proposal> {
    by_node(wrap(CertificateCommand::WriteRoots {
        policy: cx.id(DECLARATION),
        serial: declared_serial(cx)?,
        material: material(cx),
    }))
}

fn renew(cx: &Context<'_>) -> Option<Proposal> {
    cx.by_admin(wrap(CertificateCommand::RenewDeclaration { policy: cx.id(DECLARATION) }))
}

fn report(cx: &Context<'_>) -> Option<Proposal> {
    by_node(wrap(CertificateCommand::ReportDeclaration {
        policy: cx.id(DECLARATION),
        reason: "not permitted".into(),
    }))
}

fn forget(cx: &Context<'_>) -> Option<Proposal> {
    by_node(wrap(CertificateCommand::ForgetDeclaration { policy: cx.id(DECLARATION) }))
}

fn record_shown(cx: &Context<'_>) -> Option<Proposal> {
    let (id, certificate) = sign(cx, ca(cx), "", vec![NAME.into()])?;
    by_node(wrap(CertificateCommand::RecordShown {
        id,
        certificate,
        issuance: issuance(cx, Protocol::Shown),
    }))
}

fn sweep(cx: &Context<'_>) -> Option<Proposal> {
    by_node(wrap(CertificateCommand::Sweep { ca: ca(cx), before: cx.expiry() }))
}

fn add_jwt_key(cx: &Context<'_>) -> Option<Proposal> {
    let number =
        cx.state.service_cas().jwt_keys(&ca(cx)).last().map_or(1, |(newest, _)| newest + 1);
    let key =
        JwtKey { public_key: vec![4], key: cx.sealed(), signs_since: cx.now, created: LogIndex(0) };
    by_node(wrap(CertificateCommand::AddJwtKey { id: JwtKeyId { ca: ca(cx), number }, key }))
}

fn remove_jwt_key(cx: &Context<'_>) -> Option<Proposal> {
    let (number, _) = cx.state.service_cas().jwt_keys(&ca(cx)).next()?;
    by_node(wrap(CertificateCommand::RemoveJwtKey { id: JwtKeyId { ca: ca(cx), number } }))
}

fn set_signing_request(cx: &Context<'_>) -> Option<Proposal> {
    let request = (!cx.one_in(3)).then(|| SigningRequest {
        pem: cx.word(),
        key: cx.sealed(),
        created_at: cx.now,
    });
    cx.by_admin(wrap(CertificateCommand::SetSigningRequest { ca: ca(cx), request }))
}

fn remove_ca(cx: &Context<'_>) -> Option<Proposal> {
    by_node(wrap(CertificateCommand::RemoveCa { ca: ca(cx) }))
}
