//! Leases of database users, and the extension and revocation of tokens.

use conclave_domain::model::command::Command;
use conclave_domain::model::feature_level::SECRET_DELIVERY;
use conclave_domain::model::lease::{
    Failure, Lease, LeaseCommand, LeaseId, LeaseToken, LoginMethod, Phase, Step, TokenId,
    TokenLogin,
};
use conclave_domain::model::pki::acme::command::AcmeCommand;
use conclave_domain::model::pki::acme::records::SpentId;
use conclave_domain::model::pki::command::CaCommand;

use super::credentials::rotate_key;
use super::journal::undo_last;
use crate::context::{Context, Proposal, by_node, by_role};
use crate::script::Workload;

pub(super) const WORKLOAD: Workload = Workload {
    weight: 3,
    level: SECRET_DELIVERY,
    setup: &[declare_issuer, declare_variable],
    scripts: &[
        (4, &[create, activate, renew]),
        (4, &[advance, advance]),
        (1, &[create, advance]),
        (1, &[revoke]),
        (2, &[forget]),
        (2, &[create, activate, extend_token, revoke_token, extend_token]),
        (2, &[create_for_token, activate, extend_token, renew, revoke_token]),
        (1, &[create_for_token, activate, advance]),
        (1, &[create_for_token, activate, rotate_key, withdraw]),
        (1, &[extend_token, rotate_key]),
        (3, &[create, remove_entitlement, withdraw, undo_last]),
    ],
};

const ISSUER: &str = "
- !policy
  id: conjur/issuers/pg
  annotations: {issuer/type: postgresql, issuer/roles: app}
  body: [!variable url]
";

const VARIABLE: &str = "
- !variable
  id: data/dynamic/db
  annotations: {dynamic/issuer: pg, dynamic/role: app, dynamic/ttl: 600, dynamic/max-leases: 12}
- !permit {role: !layer apps, privileges: [read, execute], resource: !variable data/dynamic/db}
- !host {id: web, annotations: {vault/token-period: 3600}, restricted_to: [192.0.2.0/24]}
";

pub(super) fn declare_issuer(cx: &Context<'_>) -> Option<Proposal> {
    cx.update(ISSUER)
}

pub(super) fn declare_variable(cx: &Context<'_>) -> Option<Proposal> {
    cx.update(VARIABLE)
}

fn remove_entitlement(cx: &Context<'_>) -> Option<Proposal> {
    if cx.one_in(2) {
        return cx.update("- !host {id: web, restricted_to: [0.0.0.0/32]}");
    }
    cx.delete(cx.one_of([
        "!layer apps",
        "!host db",
        "!variable data/dynamic/db",
        "!policy conjur/issuers/pg",
    ]))
}

fn holder(cx: &Context<'_>) -> &'static str {
    cx.same(["host:web", "host:db"])
}

fn leases<'a>(cx: &Context<'a>) -> impl Iterator<Item = (LeaseId, &'a Lease)> + use<'a> {
    cx.state.leases().of_variable(&cx.id("variable:data/dynamic/db"))
}

fn newest<'a>(cx: &Context<'a>) -> Option<(LeaseId, &'a Lease)> {
    leases(cx).max_by_key(|(_, lease)| lease.issued_at)
}

/// The cluster's time can be ahead of the proposer's clock.
fn timed(cx: &Context<'_>, command: LeaseCommand) -> Command {
    Command::Lease { now: cx.in_seconds(cx.same([0, 20, 20])), command }
}

pub(super) fn create(cx: &Context<'_>) -> Option<Proposal> {
    let command = LeaseCommand::Create {
        id: LeaseId(cx.bytes()),
        variable: cx.id("variable:data/dynamic/db"),
        cluster: "cluster".into(),
        token: (!cx.one_in(5)).then(|| TokenId(cx.recurring_bytes())),
        key_check: [0; 8],
    };
    cx.by(holder(cx), timed(cx, command))
}

fn create_for_token(cx: &Context<'_>) -> Option<Proposal> {
    let (recurring, is_child) = (TokenId(cx.recurring_bytes()), cx.one_in(2));
    let (token, parents) =
        if is_child { (TokenId(cx.bytes()), vec![recurring]) } else { (recurring, Vec::new()) };
    let expires_at = cx.expiry();
    let max_expires_at = is_child.then_some(expires_at);
    let login = TokenLogin::new(cx.state, (&cx.id(holder(cx))).into(), LoginMethod::ApiKey, false);
    let command = LeaseCommand::CreateForToken {
        id: LeaseId(cx.bytes()),
        variable: cx.id("variable:data/dynamic/db"),
        cluster: "cluster".into(),
        token: (token, LeaseToken { parents, expires_at, max_expires_at, login }),
        key_check: [0; 8],
    };
    cx.by(holder(cx), timed(cx, command))
}

fn activate(cx: &Context<'_>) -> Option<Proposal> {
    by_node(timed(cx, LeaseCommand::Advance(vec![(newest(cx)?.0, Step::Activate)])))
}

pub(super) fn withdraw(cx: &Context<'_>) -> Option<Proposal> {
    by_node(timed(cx, LeaseCommand::Advance(vec![(newest(cx)?.0, Step::Withdraw)])))
}

fn advance(cx: &Context<'_>) -> Option<Proposal> {
    let (id, lease) = cx.pick(leases(cx))?;
    let refused = Failure::Refused { code: "42501".into(), message: "permission denied".into() };
    let step = match lease.due().0 {
        Phase::Creating => Step::Fail(cx.one_of([
            refused,
            Failure::Unreachable,
            Failure::TimedOut,
            Failure::KeyRotated,
        ])),
        Phase::Active => cx.one_of([Step::Expire, Step::Expire, Step::Withdraw, Step::Lose]),
        Phase::Revoking | Phase::Failed => Step::Remove,
    };
    by_node(timed(cx, LeaseCommand::Advance(vec![(id, step)])))
}

fn renew(cx: &Context<'_>) -> Option<Proposal> {
    let (id, lease) = newest(cx)?;
    by_role(
        &lease.holder,
        timed(cx, LeaseCommand::Renew { id, increment: cx.one_of([0, 5, 9000]) }),
    )
}

fn revoke(cx: &Context<'_>) -> Option<Proposal> {
    cx.by(holder(cx), timed(cx, LeaseCommand::Revoke(vec![cx.pick(leases(cx))?.0])))
}

fn forget(cx: &Context<'_>) -> Option<Proposal> {
    cx.by_admin(timed(
        cx,
        LeaseCommand::Forget(leases(cx).map(|(id, _)| id).filter(|_| cx.one_in(2)).collect()),
    ))
}

fn extend_token(cx: &Context<'_>) -> Option<Proposal> {
    cx.by(
        holder(cx),
        timed(
            cx,
            LeaseCommand::ExtendToken { token: TokenId(cx.recurring_bytes()), until: cx.expiry() },
        ),
    )
}

fn revoke_token(cx: &Context<'_>) -> Option<Proposal> {
    let id = SpentId { account: cx.account.clone(), value: cx.recurring_bytes() };
    let command = AcmeCommand::SpendToken { id, expires_at: cx.in_seconds(60) };
    cx.by(holder(cx), Command::ServiceCa(CaCommand::Acme(Box::new(command))))
}
