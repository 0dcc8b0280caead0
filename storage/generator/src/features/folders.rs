//! Permits on folders, and writes to folders.

use conclave_domain::model::command::Command;
use conclave_domain::model::feature_level::FOLDERS;
use conclave_domain::model::kv::FolderWrite;

use super::journal::{destroy_deleted, undo_last, undo_recent};
use super::kv;
use crate::context::{Context, Proposal};
use crate::script::Workload;

pub(super) const WORKLOAD: Workload = Workload {
    weight: 3,
    level: FOLDERS,
    setup: &[kv::declare],
    scripts: &[
        (3, &[permit, write]),
        (3, &[write]),
        (2, &[kv::write, kv::delete_key, kv::write, kv::delete_key, undo_recent]),
        (2, &[permit, write, delete, undo_last]),
        (1, &[write, delete, permit, undo_recent]),
        (2, &[permit, write, delete, destroy_deleted]),
    ],
};

pub(super) fn folder(cx: &Context<'_>) -> &'static str {
    cx.same(["shop", "team", "team/sub", "kv/app", "vault/db"])
}

pub(super) fn permit(cx: &Context<'_>) -> Option<Proposal> {
    let (folder, scope) = (folder(cx), cx.one_of(["", "", "/.", "/./*"]));
    let privileges = if cx.one_in(4) { "read, execute" } else { "read, update, create" };
    cx.update(&format!("- !permit {{role: !group staff, privileges: [{privileges}], resource: !folder '{folder}{scope}'}}"))
}

fn change(cx: &Context<'_>, names: &[&str], is_deletion: bool) -> Option<Proposal> {
    let write = FolderWrite {
        folder: cx.id(&format!("folder:{}", folder(cx))),
        values: names
            .iter()
            .map(|name| ((*name).to_owned(), (!is_deletion).then(|| cx.value())))
            .collect(),
        overwrite: !cx.one_in(5),
        unchanged: cx
            .one_in(12)
            .then(|| ("a".into(), cx.value().fingerprint))
            .into_iter()
            .collect(),
    };
    cx.by(cx.same(["user:admin", "user:bob"]), Command::WriteFolder(write, None))
}

pub(super) fn write(cx: &Context<'_>) -> Option<Proposal> {
    change(cx, &["a", cx.one_of(["a", "b", "c", "deep/a"])], false)
}

fn delete(cx: &Context<'_>) -> Option<Proposal> {
    change(cx, &["a"], true)
}
