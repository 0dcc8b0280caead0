//! Moves secrets and folders, and undoes moves and writes to folders.

use conclave_domain::model::command::Command;
use conclave_domain::model::feature_level::SECRET_CHANGES;
use conclave_domain::model::journal::{JournalCommand, MovedValue, MovedValues, SecretMove};
use conclave_domain::model::records::NewValue;
use conclave_domain::types::id::ResourceId;

use super::folders::{folder, permit, write};
use super::journal::{undo_last, undo_recent};
use super::kv;
use crate::context::{Context, Proposal, by_actor};
use crate::script::Workload;

pub(super) const WORKLOAD: Workload = Workload {
    weight: 2,
    level: SECRET_CHANGES,
    setup: &[kv::declare],
    scripts: &[
        (2, &[write, write, undo_last, undo_last]),
        (1, &[write, write, write, undo_recent]),
        (2, &[write, rename, undo_move]),
        (3, &[permit, write, move_folder, undo_move]),
        (1, &[kv::write, move_folder, write, undo_move]),
    ],
};

fn values<'a>(cx: &Context<'_>, variables: impl Iterator<Item = &'a ResourceId>) -> MovedValues {
    let of_variable = |id: &ResourceId| {
        let versions = cx.state.secret(id).into_iter().flat_map(|secret| secret.versions.iter());
        let moved = versions.filter(|(_, record)| record.is_stored()).map(|(version, record)| {
            let value = NewValue { sealed: cx.sealed(), fingerprint: record.fingerprint };
            (*version, MovedValue { read: record.fingerprint, value })
        });
        (id.clone(), moved.collect())
    };
    variables.map(of_variable).collect()
}

fn propose(cx: &Context<'_>, from: ResourceId, to: &str, values: MovedValues) -> Option<Proposal> {
    let empties_folder = to.starts_with("folder:");
    let command = SecretMove { from, to: cx.id(to), values, empties_folder };
    let actor = cx.one_of(["user:admin", "user:admin", "user:bob"]);
    cx.by(actor, Command::Journal(JournalCommand::Move(Box::new(command))))
}

pub(super) fn rename(cx: &Context<'_>) -> Option<Proposal> {
    let from = cx.id(&format!("variable:{}/a", folder(cx)));
    let values = values(cx, [&from].into_iter());
    propose(cx, from, &format!("variable:{}/{}", folder(cx), cx.word()), values)
}

fn move_folder(cx: &Context<'_>) -> Option<Proposal> {
    let from = cx.id(&format!("folder:{}", folder(cx)));
    let values = values(cx, cx.state.variables_in(&from).map(|(id, _)| id));
    propose(cx, from, &format!("folder:{}-{}", folder(cx), cx.word()), values)
}

fn undo_move(cx: &Context<'_>) -> Option<Proposal> {
    let change = cx.changes.iter().rfind(|change| !change.moved.is_empty())?;
    let command = JournalCommand::UndoMove(change.entry, values(cx, change.moved.iter()));
    by_actor(change.actor.clone(), Command::Journal(command))
}
