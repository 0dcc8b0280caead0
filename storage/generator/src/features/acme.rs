//! ACME bindings, accounts and orders.

use conclave_domain::model::command::Command;
use conclave_domain::model::feature_level::CERTIFICATE_SERVICE;
use conclave_domain::model::pki::acme::command::{AccountKey, AcmeCommand, Nonce};
use conclave_domain::model::pki::acme::records::{
    AcmeAccount, AcmeAuthorization, AcmeBinding, AcmeId, AcmeIdentifier, AcmeOrder,
    AuthorizationStatus, ChallengeError,
};
use conclave_domain::model::pki::certificate_command::CertificateCommand;
use conclave_domain::model::pki::command::CaCommand;
use conclave_domain::model::pki::issuance::{KeyDigest, Protocol};
use conclave_domain::model::pki::kinds::{CertificateUsage, ChallengeType};
use conclave_domain::types::time::Timestamp;

use super::certificates::{self, NAME, activate, ca, declare, issuance, publish};
use super::credentials::rotate_key;
use super::pki::sign;
use crate::context::{Context, Proposal, by_node};
use crate::script::Workload;

pub(super) const WORKLOAD: Workload = Workload {
    weight: 2,
    level: CERTIFICATE_SERVICE,
    setup: &[declare, publish, activate, add_binding, register],
    scripts: &[
        (4, &[order, validate, finalize, invalidate]),
        (1, &[order, invalidate, finalize]),
        (2, &[add_own_binding, register, rotate_key]),
        (1, &[remove_binding]),
        (1, &[change_account]),
        (1, &[change_key]),
        (1, &[deactivate]),
        (1, &[sweep]),
    ],
};

const HOST: &str = "host:web";

fn wrap(command: AcmeCommand) -> Command {
    Command::ServiceCa(CaCommand::Acme(Box::new(command)))
}

fn new_id(cx: &Context<'_>, is_assigned: bool) -> AcmeId {
    AcmeId::new(cx.account.clone(), &cx.word(), is_assigned)
}

fn nonce(cx: &Context<'_>) -> Nonce {
    Nonce {
        value: if cx.one_in(16) { [0; 16] } else { cx.bytes() },
        expires_at: cx.in_seconds(300),
    }
}

fn new_binding(cx: &Context<'_>) -> AcmeBinding {
    AcmeBinding {
        host: cx.id(HOST),
        key: cx.sealed(),
        uses_left: cx.one_of([1, 3]),
        expires_at: cx.expiry(),
    }
}

fn binding(cx: &Context<'_>) -> Option<AcmeId> {
    cx.pick(cx.state.service_cas().acme().bindings_after(cx.account, "")).map(|(id, _)| id.clone())
}

fn account(cx: &Context<'_>) -> Option<AcmeId> {
    cx.pick(cx.state.service_cas().acme().accounts_after(cx.account, "")).map(|(id, _)| id.clone())
}

fn newest_order(cx: &Context<'_>) -> Option<AcmeId> {
    cx.state
        .service_cas()
        .acme()
        .orders_since(&cx.id(HOST), Timestamp(0))
        .last()
        .map(|(id, _)| id.clone())
}

fn add_binding(cx: &Context<'_>) -> Option<Proposal> {
    cx.by_admin(wrap(AcmeCommand::AddBinding {
        id: new_id(cx, cx.one_in(2)),
        binding: new_binding(cx),
    }))
}

fn add_own_binding(cx: &Context<'_>) -> Option<Proposal> {
    let api_key_digest = cx.state.credential(&cx.id(HOST))?.api_key_digest.0;
    cx.by(
        HOST,
        wrap(AcmeCommand::AddOwnBinding {
            id: new_id(cx, false),
            binding: new_binding(cx),
            api_key_digest,
        }),
    )
}

fn remove_binding(cx: &Context<'_>) -> Option<Proposal> {
    cx.by(HOST, wrap(AcmeCommand::RemoveBinding { id: binding(cx)? }))
}

fn register(cx: &Context<'_>) -> Option<Proposal> {
    let binding = binding(cx)?;
    let account = AcmeAccount {
        host: cx.id(HOST),
        jwk: "{}".into(),
        thumbprint: cx.bytes(),
        key: KeyDigest(cx.bytes()),
        contacts: Vec::new(),
        is_deactivated: false,
        created_at: cx.now,
    };
    cx.by(
        HOST,
        wrap(AcmeCommand::Register {
            id: new_id(cx, binding.is_assigned()),
            binding: binding.id,
            account,
            nonce: nonce(cx),
        }),
    )
}

fn change_account(cx: &Context<'_>) -> Option<Proposal> {
    let contacts = cx.one_in(2).then(|| vec!["mailto:web@example.org".into()]);
    cx.by(
        HOST,
        wrap(AcmeCommand::ChangeAccount {
            id: account(cx)?,
            contacts,
            deactivate: cx.one_in(4),
            nonce: nonce(cx),
        }),
    )
}

fn change_key(cx: &Context<'_>) -> Option<Proposal> {
    let key = AccountKey {
        jwk: "{}".into(),
        thumbprint: cx.recurring_bytes(),
        key: KeyDigest(cx.recurring_bytes()),
    };
    cx.by(HOST, wrap(AcmeCommand::ChangeKey { id: account(cx)?, key, nonce: nonce(cx) }))
}

fn deactivate(cx: &Context<'_>) -> Option<Proposal> {
    cx.by_admin(wrap(AcmeCommand::DeactivateAccount { id: account(cx)? }))
}

fn authorization(cx: &Context<'_>, status: AuthorizationStatus) -> AcmeAuthorization {
    let challenge = (status != AuthorizationStatus::Pending).then(|| cx.one_of(ChallengeType::ALL));
    let error = (status == AuthorizationStatus::Invalid)
        .then(|| ChallengeError { kind: "connection".into(), detail: "refused".into() });
    AcmeAuthorization { status, token: "token".into(), challenge, error, changed_at: cx.now }
}

fn order(cx: &Context<'_>) -> Option<Proposal> {
    let replaces = cx
        .pick(cx.state.service_cas().certificates(&ca(cx)))
        .map(|(serial, _)| *serial)
        .filter(|_| cx.one_in(3));
    let order = AcmeOrder {
        owner: account(cx)?.id,
        host: cx.id(HOST),
        ca: ca(cx),
        profile: "proven".into(),
        identifiers: vec![AcmeIdentifier { is_address: false, value: "www.example.org".into() }],
        authorizations: vec![authorization(cx, AuthorizationStatus::Pending)],
        expires_at: cx.expiry(),
        not_after: None,
        replaces,
        certificate: None,
        created_at: cx.now,
    };
    cx.by(HOST, wrap(AcmeCommand::Order { id: new_id(cx, false), order, nonce: nonce(cx) }))
}

fn authorize(cx: &Context<'_>, status: AuthorizationStatus) -> Option<Proposal> {
    cx.by(
        HOST,
        wrap(AcmeCommand::Authorize {
            id: newest_order(cx)?,
            place: cx.one_in(16).into(),
            authorization: authorization(cx, status),
            nonce: nonce(cx),
        }),
    )
}

fn validate(cx: &Context<'_>) -> Option<Proposal> {
    authorize(cx, AuthorizationStatus::Valid)
}

fn invalidate(cx: &Context<'_>) -> Option<Proposal> {
    authorize(
        cx,
        if cx.one_in(4) { AuthorizationStatus::Invalid } else { AuthorizationStatus::Deactivated },
    )
}

fn finalize(cx: &Context<'_>) -> Option<Proposal> {
    let (id, certificate) = sign(cx, ca(cx), "proven", vec![NAME.into()])?;
    let (issuance, order) = (issuance(cx, Protocol::Acme), Some((newest_order(cx)?, nonce(cx))));
    cx.by(
        HOST,
        certificates::wrap(CertificateCommand::Issue {
            id,
            certificate,
            issuance,
            usage: CertificateUsage::Server,
            has_new_key: false,
            order,
        }),
    )
}

fn sweep(cx: &Context<'_>) -> Option<Proposal> {
    by_node(wrap(AcmeCommand::Sweep { account: cx.account.clone() }))
}
