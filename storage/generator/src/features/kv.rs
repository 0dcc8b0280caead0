//! KV paths, their versions and their settings, and the loads that affect them.

use conclave_domain::model::command::Command;
use conclave_domain::model::feature_level::SECRET_DELIVERY;
use conclave_domain::model::kv::{KvCommand, KvPath, SettingsChange, VersionAction};
use conclave_domain::model::records::NewValue;
use conclave_domain::rules::kv;

use super::journal::{destroy_deleted, undo_last, undo_recent};
use crate::context::{Context, Proposal};
use crate::script::Workload;

pub(super) const WORKLOAD: Workload = Workload {
    weight: 6,
    level: SECRET_DELIVERY,
    setup: &[declare, permit_narrowly],
    scripts: &[
        (4, &[write, write]),
        (2, &[write, delete, write]),
        (3, &[write, change_versions, change_versions]),
        (1, &[set_metadata]),
        (2, &[change_metadata, write]),
        (1, &[configure]),
        (1, &[purge]),
        (1, &[write, permit_key, purge]),
        (2, &[write, write, delete_key, change_versions]),
        (2, &[write, write, delete_key, change_versions, undo_last]),
        (2, &[write, delete_key, write, delete_key, undo_recent]),
        (1, &[write, delete_key, destroy_deleted]),
        (2, &[set_metadata, delete_policy, undo_last]),
    ],
};

const POLICY: &str = "
- !policy {id: kv, annotations: {kv/version: 2}, body: [!group readers, !group writers, !policy team]}
- !policy {id: vault, annotations: {kv/version: 2, kv/deletion: vault}, body: [!group writers, !variable app/b]}
- !policy {id: plain, annotations: {kv/version: 1, kv/deletion: vault}}
- !grant {role: !group kv/writers, member: !user bob}
- !grant {role: !group vault/writers, member: !user bob}
- !webservice {id: conjur/imported/ca, annotations: {ca/private-key: kv/app/c, ca/certificate-chain: vault/db/c}}
";

pub(super) fn declare(cx: &Context<'_>) -> Option<Proposal> {
    cx.update(POLICY)
}

fn permit_narrowly(cx: &Context<'_>) -> Option<Proposal> {
    cx.update("- !permit {role: !host web, privileges: [read, write, delete, manage], resource: !folder vault}")
}

pub(super) fn path(cx: &Context<'_>) -> KvPath {
    let path = cx.same([
        "kv/app",
        "kv/app",
        "kv/team/app",
        "vault/app",
        "vault/db",
        "vault/db",
        "plain/app",
    ]);
    KvPath(cx.id(&format!("variable:{path}")))
}

fn propose(cx: &Context<'_>, command: KvCommand) -> Option<Proposal> {
    let actor =
        if cx.one_in(3) { cx.one_of(["user:bob", "user:bob", "host:web"]) } else { "user:admin" };
    cx.by(actor, Command::Kv(command))
}

fn current_version(cx: &Context<'_>) -> u32 {
    kv::history(cx.state, &path(cx)).map_or(0, |history| history.current_version())
}

pub(super) fn write(cx: &Context<'_>) -> Option<Proposal> {
    let keys =
        ["a", "b", "c"].into_iter().filter(|_| !cx.one_in(3)).chain(cx.one_in(40).then_some(".."));
    let value = || {
        let plain = cx.value();
        if cx.one_in(6) {
            NewValue { fingerprint: plain.fingerprint.for_json(), ..plain }
        } else {
            plain
        }
    };
    let current = current_version(cx);
    propose(
        cx,
        KvCommand::Write {
            path: path(cx),
            values: keys.map(|key| (key.to_owned(), (!cx.one_in(8)).then(value))).collect(),
            replace: !cx.one_in(3),
            check_and_set: cx.one_in(2).then(|| if cx.one_in(6) { 0 } else { current }),
            as_version: cx.one_in(12).then(|| current + cx.one_of([0, 1, 5])),
        },
    )
}

fn delete(cx: &Context<'_>) -> Option<Proposal> {
    propose(cx, KvCommand::Delete(path(cx)))
}

fn purge(cx: &Context<'_>) -> Option<Proposal> {
    propose(cx, KvCommand::Purge(path(cx)))
}

fn change_versions(cx: &Context<'_>) -> Option<Proposal> {
    let action =
        cx.one_of([VersionAction::Delete, VersionAction::Undelete, VersionAction::Destroy]);
    let current = current_version(cx);
    let numbers = (current.saturating_sub(3)..=current).filter(|_| cx.one_in(2)).collect();
    propose(cx, KvCommand::ChangeVersions(path(cx), action, numbers))
}

fn settings(cx: &Context<'_>) -> SettingsChange {
    SettingsChange {
        max_versions: cx.one_of([None, Some(0), Some(2), Some(4), Some(21)]),
        cas_required: cx.one_in(2).then(|| cx.one_in(4)),
    }
}

fn set_metadata(cx: &Context<'_>) -> Option<Proposal> {
    propose(cx, KvCommand::SetMetadata(path(cx), [("team".into(), cx.word())].into()))
}

fn change_metadata(cx: &Context<'_>) -> Option<Proposal> {
    let custom =
        cx.one_in(2).then(|| [("team".into(), None), ("tier".into(), Some(cx.word()))].into());
    propose(
        cx,
        KvCommand::ChangeMetadata {
            path: path(cx),
            settings: settings(cx),
            custom,
            is_patch: cx.one_in(2),
        },
    )
}

fn configure(cx: &Context<'_>) -> Option<Proposal> {
    propose(
        cx,
        KvCommand::Configure(
            KvPath(cx.id(cx.one_of(["variable:kv", "variable:vault"]))),
            settings(cx),
        ),
    )
}

fn permit_key(cx: &Context<'_>) -> Option<Proposal> {
    cx.update(&format!(
        "- !permit {{role: !host db, privilege: read, resource: !variable {}/a}}",
        path(cx).as_str()
    ))
}

pub(super) fn delete_key(cx: &Context<'_>) -> Option<Proposal> {
    cx.delete(&format!("!variable {}/a", path(cx).as_str()))
}

fn delete_policy(cx: &Context<'_>) -> Option<Proposal> {
    cx.delete(&format!("!policy {}", path(cx).as_str().rsplit_once('/')?.0))
}
