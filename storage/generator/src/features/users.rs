//! Invitations, disabled users and second factors.

use conclave_domain::model::command::Command;
use conclave_domain::model::factor::{Factor, FactorKind, Totp};
use conclave_domain::model::feature_level::DISABLED_USERS;
use conclave_domain::model::user::{UserAction, UserCommand};
use conclave_domain::rules::user::login_digest;
use conclave_domain::types::id::Id;

use super::journal::undo_last;
use crate::context::{Context, Proposal, by_role};
use crate::script::Workload;

pub(super) const WORKLOAD: Workload = Workload {
    weight: 3,
    level: DISABLED_USERS,
    setup: &[],
    scripts: &[
        (2, &[disable, enable]),
        (1, &[disable_host, enable_host]),
        (2, &[invite, accept]),
        (2, &[reset_password, accept]),
        (3, &[enroll, use_code, use_code]),
        (1, &[enroll, wrong_code, wrong_code, wrong_code, wrong_code, wrong_code, use_code]),
        (2, &[enroll, remove_factor]),
        (1, &[reset_factors]),
        (1, &[disable, delete, undo_last, enable]),
        (2, &[require_factor]),
    ],
};

fn user(cx: &Context<'_>) -> Id {
    cx.id(cx.same(["user:alice", "user:bob", "user:bob", "user:carol", "user:admin"]))
}

fn administer(cx: &Context<'_>, action: UserAction) -> Option<Proposal> {
    cx.by_admin(Command::User(UserCommand { user: user(cx), action }))
}

fn act(cx: &Context<'_>, action: UserAction) -> Option<Proposal> {
    by_role(&user(cx), Command::User(UserCommand { user: user(cx), action }))
}

pub(super) fn disable(cx: &Context<'_>) -> Option<Proposal> {
    administer(cx, UserAction::SetDisabled(true))
}

pub(super) fn enable(cx: &Context<'_>) -> Option<Proposal> {
    administer(cx, UserAction::SetDisabled(false))
}

fn set_host_disabled(cx: &Context<'_>, disabled: bool) -> Option<Proposal> {
    set_disabled(cx, cx.id(cx.same(["host:web", "host:db", "host:vm1", "host:vm2"])), disabled)
}

pub(super) fn set_disabled(cx: &Context<'_>, user: Id, disabled: bool) -> Option<Proposal> {
    cx.by_admin(Command::User(UserCommand { user, action: UserAction::SetDisabled(disabled) }))
}

pub(super) fn disable_host(cx: &Context<'_>) -> Option<Proposal> {
    set_host_disabled(cx, true)
}

pub(super) fn enable_host(cx: &Context<'_>) -> Option<Proposal> {
    set_host_disabled(cx, false)
}

fn delete(cx: &Context<'_>) -> Option<Proposal> {
    cx.delete(&format!("!user {}", user(cx).identifier()))
}

fn invite(cx: &Context<'_>) -> Option<Proposal> {
    administer(cx, UserAction::Invite(cx.api_key().into()))
}

fn reset_password(cx: &Context<'_>) -> Option<Proposal> {
    administer(cx, UserAction::ResetPassword(cx.api_key().into()))
}

fn accept(cx: &Context<'_>) -> Option<Proposal> {
    let invited_with = cx.state.credential(&user(cx))?.api_key_digest.0;
    act(
        cx,
        UserAction::AcceptInvitation {
            invited_with,
            key: cx.api_key().into(),
            password_hash: cx.word(),
        },
    )
}

fn enroll(cx: &Context<'_>) -> Option<Proposal> {
    let kind = if cx.one_in(4) {
        FactorKind::Passkey { credential_id: cx.bytes::<4>().into(), public_key: vec![4] }
    } else {
        FactorKind::Totp(Totp { seed: cx.sealed(), last_step: 0, failures: 0, blocked_at: None })
    };
    let factor = Factor { id: cx.bytes(), name: "phone".into(), created_at: cx.now, kind };
    let logged_in_with = login_digest(cx.state, &user(cx))?;
    act(
        cx,
        UserAction::Enroll {
            factor,
            logged_in_with,
            has_second_factor: !cx.one_in(5),
            key: cx.api_key().into(),
        },
    )
}

fn present_code(cx: &Context<'_>, step: Option<i64>) -> Option<Proposal> {
    act(cx, UserAction::UseCode { factor: cx.state.credential(&user(cx))?.totp()?.0, step })
}

fn use_code(cx: &Context<'_>) -> Option<Proposal> {
    present_code(cx, Some(cx.now.seconds() / 30))
}

fn wrong_code(cx: &Context<'_>) -> Option<Proposal> {
    present_code(cx, None)
}

fn remove_factor(cx: &Context<'_>) -> Option<Proposal> {
    act(cx, UserAction::RemoveFactor(Some(cx.pick(cx.state.credential(&user(cx))?.factors())?.id)))
}

fn reset_factors(cx: &Context<'_>) -> Option<Proposal> {
    administer(cx, UserAction::RemoveFactor(None))
}

pub(super) fn require_factor(cx: &Context<'_>) -> Option<Proposal> {
    let member = cx.one_of(["!user admin", "!user admin", "!group staff"]);
    cx.update(&format!("- !group conjur/mfa/required\n- !grant {{role: !group conjur/mfa/required, member: {member}}}"))
}
