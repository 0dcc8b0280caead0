//! Bindings, users that an authenticator creates, and admissions to a delegated authenticator.

use conclave_domain::model::command::{Command, LoadMode};
use conclave_domain::model::feature_level::IDENTITIES;
use conclave_domain::model::identity::IdentityCommand;
use conclave_domain::types::id::Id;
use conclave_domain::types::time::Timestamp;

use super::journal::undo_last;
use crate::context::{Context, Proposal, by_node};
use crate::script::Workload;

pub(super) const WORKLOAD: Workload = Workload {
    weight: 3,
    level: IDENTITIES,
    setup: &[declare],
    scripts: &[
        (3, &[bind, bind, rebind, bind]),
        (2, &[bind, unbind]),
        (1, &[confirm, bind]),
        (3, &[create_user, create_user]),
        (1, &[create_user, undo_last]),
        (2, &[bind, delete_role, undo_last]),
        (1, &[bind, delete_authenticator, unbind, undo_last]),
        (2, &[admit, undo_last]),
        (1, &[declare_trust]),
    ],
};

const LDAP: &str = "conjur/authn-ldap/directory";
const OIDC: &str = "conjur/authn-oidc/provider";
const POLICY: &str = "
- !policy
  id: conjur/authn-ldap/directory
  body:
  - !webservice {annotations: {ldap-authn/group_base_dn: dc=example}}
  - !group groups/ops
  - !permit {role: !group /staff, privilege: authenticate, resource: !webservice}
- !policy
  id: conjur/authn-oidc/provider
  owner: !user alice
  body:
  - !webservice {annotations: {oidc/create-users-in: team}}
  - !group users
  - !permit {role: !group users, privilege: authenticate, resource: !webservice}
- !policy {id: conjur/authn-oidc/wiki, owner: !user alice}
";

pub(super) fn declare(cx: &Context<'_>) -> Option<Proposal> {
    cx.update(POLICY)
}

fn authenticator(cx: &Context<'_>) -> &'static str {
    cx.same([LDAP, OIDC])
}

fn role(cx: &Context<'_>) -> Id {
    cx.id(cx.same([
        "user:bob",
        "user:carol",
        "user:erin@team",
        "group:conjur/authn-ldap/directory/groups/ops",
        "host:web",
    ]))
}

fn stable_id(cx: &Context<'_>) -> String {
    format!("entry-{}", cx.below(6))
}

fn delegate_or_admin(cx: &Context<'_>) -> &'static str {
    cx.one_of(["user:alice", "user:admin", "user:admin"])
}

fn at(cx: &Context<'_>, authenticator: &str, command: IdentityCommand) -> Command {
    Command::Identity(cx.id(&format!("webservice:{authenticator}")), command)
}

fn bind(cx: &Context<'_>) -> Option<Proposal> {
    let role = role(cx);
    let created_at = Timestamp(cx.state.resource(&role)?.created_at.0 - i64::from(cx.one_in(16)));
    let id = (!cx.one_in(6)).then(|| stable_id(cx));
    by_node(at(cx, authenticator(cx), IdentityCommand::Bind { role, created_at, id }))
}

fn create_user(cx: &Context<'_>) -> Option<Proposal> {
    let user =
        cx.id(cx.one_of(["user:erin@team", "user:frank@team", "user:dave@team", "user:erin"]));
    by_node(at(
        cx,
        OIDC,
        IdentityCommand::CreateUser { user, id: stable_id(cx), key: cx.api_key().into() },
    ))
}

fn release(cx: &Context<'_>, command: fn(Option<Id>) -> IdentityCommand) -> Option<Proposal> {
    let only = (!cx.one_in(3)).then(|| role(cx));
    cx.by(delegate_or_admin(cx), at(cx, authenticator(cx), command(only)))
}

fn rebind(cx: &Context<'_>) -> Option<Proposal> {
    release(cx, IdentityCommand::Rebind)
}

fn unbind(cx: &Context<'_>) -> Option<Proposal> {
    release(cx, IdentityCommand::Unbind)
}

fn confirm(cx: &Context<'_>) -> Option<Proposal> {
    release(cx, IdentityCommand::Confirm)
}

fn delete_role(cx: &Context<'_>) -> Option<Proposal> {
    let role = role(cx);
    cx.delete(&format!("!{} {}", role.kind(), role.identifier()))
}

fn delete_authenticator(cx: &Context<'_>) -> Option<Proposal> {
    cx.delete(&format!("!webservice {}", authenticator(cx)))
}

pub(super) fn admit(cx: &Context<'_>) -> Option<Proposal> {
    let member = cx.one_of(["!user /alice", "!user /carol", "!group /staff", "!host /web"]);
    let text = format!("- !grant {{role: !group users, member: {member}}}");
    cx.load(delegate_or_admin(cx), &format!("policy:{OIDC}"), LoadMode::Update, &text)
}

fn declare_trust(cx: &Context<'_>) -> Option<Proposal> {
    let annotation = cx.one_of([
        "mfa/trusted: true",
        "authn/require-consent: false",
        "authn/admit-owners: bob",
        "oidc/create-users-in: root",
    ]);
    let text = format!("- !webservice {{annotations: {{{annotation}}}}}");
    cx.load(delegate_or_admin(cx), "policy:conjur/authn-oidc/wiki", LoadMode::Replace, &text)
}
