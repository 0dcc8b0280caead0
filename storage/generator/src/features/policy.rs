//! Policy loads, and the routes that edit policy.

use conclave_domain::model::command::{Command, LoadMode};
use conclave_domain::model::event::Event;
use conclave_domain::model::records::IssuerKey;
use conclave_domain::types::id::ResourceKind::{
    Group, Host, Layer, Policy, User, Variable, Webservice,
};
use conclave_domain::types::id::{Id, ResourceKind};

use crate::context::{Context, Proposal};
use crate::script::Workload;

pub(crate) const WORKLOAD: Workload = Workload {
    weight: 7,
    level: 0,
    setup: &[],
    scripts: &[
        (4, &[load_branch]),
        (3, &[delete_record]),
        (4, &[permit]),
        (2, &[deny]),
        (3, &[grant]),
        (2, &[revoke]),
        (2, &[change_owner]),
        (2, &[annotate]),
        (1, &[restrict]),
        (1, &[add_member]),
        (2, &[add_any_member]),
        (1, &[remove_member]),
        (1, &[remove_by_route]),
        (1, &[declare_issuer, set_issuer, remove_issuer]),
        (1, &[replace_root]),
    ],
};

/// The records that the scripts of all features use. Alice owns a branch, and Bob and the hosts have permits.
const ROLES: &str = "
- !user alice
- !user bob
- !user {id: carol, public_keys: [ssh-ed25519 AAAAC3NzaC1lZDI1NTE5 laptop]}
- !host web
- !host db
- !group staff
- !layer apps
- !variable password
- !policy {id: team, owner: !user alice}
- !grant {role: !group staff, member: !user bob}
- !grant {role: !layer apps, members: [!host web, !host db]}
- !permit {role: !group staff, privileges: [read, update], resource: !variable password}
";

const BRANCH: [&str; 7] = [
    "- !variable a",
    "- !variable {id: b, annotations: {note: b}}",
    "- !host worker",
    "- !user dave",
    "- !group developers\n- !grant {role: !group developers, member: !user /bob}",
    "- !policy {id: sub, body: [!variable a, !host worker]}",
    "- !variable c\n- !permit {role: !layer /apps, privilege: execute, resource: !variable c}",
];

const ROLE_KINDS: [ResourceKind; 4] = [User, Host, Group, Layer];
const RECORD_KINDS: [ResourceKind; 7] = [User, Host, Group, Layer, Policy, Variable, Webservice];

/// How the root policy refers to a record.
fn reference(id: &Id) -> String {
    format!("!{} {}", id.kind().as_str().replace('_', "-"), id.identifier())
}

pub(crate) fn declare_roles(cx: &Context<'_>) -> Option<Proposal> {
    cx.update(ROLES)
}

fn replace_root(cx: &Context<'_>) -> Option<Proposal> {
    cx.one_in(4).then(|| cx.load("user:admin", "policy:root", LoadMode::Replace, ROLES))?
}

pub(super) fn load_branch(cx: &Context<'_>) -> Option<Proposal> {
    let statements: Vec<_> = BRANCH.into_iter().filter(|_| cx.one_in(2)).collect();
    let mode = cx.one_of([LoadMode::Append, LoadMode::Update, LoadMode::Replace]);
    cx.load("user:alice", "policy:team", mode, &statements.join("\n"))
}

pub(super) fn delete_record(cx: &Context<'_>) -> Option<Proposal> {
    cx.delete(&reference(&cx.existing(&RECORD_KINDS)?))
}

pub(super) fn remove_by_route(cx: &Context<'_>) -> Option<Proposal> {
    let resource = cx.existing(&RECORD_KINDS)?;
    cx.by_admin(cx.edit(cx.account, vec![Event::ResourceRemoved { resource }])?)
}

pub(super) fn permit(cx: &Context<'_>) -> Option<Proposal> {
    let (role, resource) =
        (reference(&cx.existing(&ROLE_KINDS)?), reference(&cx.existing(&RECORD_KINDS)?));
    let privilege = cx.one_of(["read", "execute", "update", "create"]);
    cx.update(&format!("- !permit {{role: {role}, privilege: {privilege}, resource: {resource}}}"))
}

pub(super) fn deny(cx: &Context<'_>) -> Option<Proposal> {
    let (key, _) = cx.pick(cx.state.permissions_of_role(&cx.existing(&ROLE_KINDS)?))?;
    let (role, resource, privilege) =
        (reference(&key.role), reference(&key.resource), key.privilege);
    cx.update(&format!("- !deny {{role: {role}, privilege: {privilege}, resource: {resource}}}"))
}

fn grant(cx: &Context<'_>) -> Option<Proposal> {
    let (role, member) =
        (reference(&cx.existing(&[Group, Layer])?), reference(&cx.existing(&ROLE_KINDS)?));
    let admin = cx.one_in(3);
    cx.update(&format!(
        "- !grant {{role: {role}, member: !member {{role: {member}, admin: {admin}}}}}"
    ))
}

pub(super) fn revoke(cx: &Context<'_>) -> Option<Proposal> {
    let (key, _) = cx.pick(cx.state.members(&cx.existing(&[Group, Layer])?))?;
    cx.update(&format!(
        "- !revoke {{role: {}, member: {}}}",
        reference(&key.role),
        reference(&key.member)
    ))
}

fn redeclare(cx: &Context<'_>, id: &Id, attribute: &str) -> Option<Proposal> {
    cx.update(&format!("- !{} {{id: {}, {attribute}}}", id.kind(), id.identifier()))
}

pub(super) fn change_owner(cx: &Context<'_>) -> Option<Proposal> {
    redeclare(
        cx,
        &cx.existing(&RECORD_KINDS)?,
        &format!("owner: {}", reference(&cx.existing(&ROLE_KINDS)?)),
    )
}

fn annotate(cx: &Context<'_>) -> Option<Proposal> {
    redeclare(
        cx,
        &cx.existing(&RECORD_KINDS)?,
        cx.one_of(["annotations: {note: a}", "annotations: {note: b, tier: c}"]),
    )
}

pub(super) fn restrict(cx: &Context<'_>) -> Option<Proposal> {
    let ranges = cx.one_of(["[192.0.2.0/24]", "[0.0.0.0/32]", "[]"]);
    redeclare(cx, &cx.user_or_host()?, &format!("restricted_to: {ranges}"))
}

pub(super) fn add_member(cx: &Context<'_>) -> Option<Proposal> {
    cx.by_admin(Command::AddMember { role: cx.id("group:staff"), member: member(cx) })
}

/// This can close a cycle of memberships.
fn add_any_member(cx: &Context<'_>) -> Option<Proposal> {
    let (role, member) = (cx.existing(&[Group, Layer, Policy])?, cx.existing(&ROLE_KINDS)?);
    cx.by_admin(Command::AddMember { role, member })
}

pub(super) fn remove_member(cx: &Context<'_>) -> Option<Proposal> {
    cx.by_admin(Command::RemoveMember { role: cx.id("group:staff"), member: member(cx) })
}

pub(super) fn declare_member(cx: &Context<'_>) -> Option<Proposal> {
    cx.update(&format!("- !grant {{role: !group staff, member: {}}}", reference(&member(cx))))
}

fn member(cx: &Context<'_>) -> Id {
    cx.id(cx.same(["user:bob", "user:carol", "host:db", "layer:apps"]))
}

fn issuer(cx: &Context<'_>) -> IssuerKey {
    IssuerKey { account: cx.account.clone(), issuer: "aws".into() }
}

fn declare_issuer(cx: &Context<'_>) -> Option<Proposal> {
    cx.update("- !policy conjur/issuers/aws")
}

fn set_issuer(cx: &Context<'_>) -> Option<Proposal> {
    let change = Event::IssuerSet {
        key: issuer(cx),
        kind: "aws".into(),
        max_ttl: 900,
        data: Some(cx.sealed()),
    };
    cx.by_admin(cx.edit(cx.account, vec![change])?)
}

fn remove_issuer(cx: &Context<'_>) -> Option<Proposal> {
    match cx.below(3) {
        0 => cx.by_admin(cx.edit(cx.account, vec![Event::IssuerRemoved { key: issuer(cx) }])?),
        1 => cx.delete("!policy conjur/issuers/aws"),
        _ => None,
    }
}
