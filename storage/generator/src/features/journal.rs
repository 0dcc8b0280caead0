//! Undoes changes, and destroys values.

use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::feature_level::JOURNAL;
use conclave_domain::model::journal::{Attachment, JournalCommand};

use super::policy::{
    add_member, change_owner, declare_member, declare_roles, delete_record, deny, load_branch,
    permit, remove_member, restrict, revoke,
};
use super::secrets::{set, with_version};
use crate::context::{Context, Proposal, by_actor, by_role};
use crate::script::Workload;

pub(super) const WORKLOAD: Workload = Workload {
    weight: 5,
    level: JOURNAL,
    setup: &[],
    scripts: &[
        (6, &[undo_any]),
        (3, &[undo_in_branch]),
        (3, &[delete_record, undo_last]),
        (1, &[undo_last, undo_last]),
        (2, &[load_branch, set, load_branch, undo_last]),
        (2, &[delete_record, declare_roles, permit, undo_recent]),
        (1, &[deny, revoke, undo_recent]),
        (1, &[change_owner, restrict, undo_recent]),
        (1, &[remove_member, grant_with_variable, remove_member, add_member, undo_third_last]),
        (1, &[add_member, remove_member, declare_member, undo_third_last]),
        (2, &[destroy]),
        (3, &[destroy_deleted]),
    ],
};

fn undo(cx: &Context<'_>, skipped: usize) -> Option<Proposal> {
    let change = cx.changes.iter().nth_back(skipped)?;
    by_actor(change.actor.clone(), Command::Journal(JournalCommand::Undo(change.entry)))
}

pub(super) fn undo_last(cx: &Context<'_>) -> Option<Proposal> {
    undo(cx, 0)
}

fn undo_third_last(cx: &Context<'_>) -> Option<Proposal> {
    undo(cx, 2)
}

pub(super) fn undo_recent(cx: &Context<'_>) -> Option<Proposal> {
    undo(cx, cx.below(3))
}

fn undo_any(cx: &Context<'_>) -> Option<Proposal> {
    let entry = cx.pick(cx.changes)?.entry;
    cx.by(cx.one_of(["user:admin", "user:alice"]), Command::Journal(JournalCommand::Undo(entry)))
}

/// The owner of a branch has no authority beyond it, so the result depends on the history of its policy.
fn undo_in_branch(cx: &Context<'_>) -> Option<Proposal> {
    let owner = Actor::Role(cx.id("user:alice"));
    let entry = cx.pick(cx.changes.iter().filter(|change| change.actor == owner))?.entry;
    by_actor(owner, Command::Journal(JournalCommand::Undo(entry)))
}

/// The variable leaves the undo something to revert if it skips the grant.
fn grant_with_variable(cx: &Context<'_>) -> Option<Proposal> {
    let grant =
        "- !grant {role: !group staff, members: [!user bob, !user carol, !host db, !layer apps]}";
    cx.update(&format!("{grant}\n- !variable v{}", cx.word()))
}

fn destroy(cx: &Context<'_>) -> Option<Proposal> {
    let (variable, newest) = with_version(cx)?;
    cx.by_admin(Command::Journal(JournalCommand::Destroy(variable, cx.one_in(2).then_some(newest))))
}

pub(super) fn destroy_deleted(cx: &Context<'_>) -> Option<Proposal> {
    let values = cx.changes.iter().rev().flat_map(|change| {
        change.trash.iter().filter_map(move |attachment| {
            let Attachment::Value(variable, _) = attachment else { return None };
            Some((change, variable))
        })
    });
    let (change, variable) = cx.pick(values.take(6))?;
    let command =
        Command::Journal(JournalCommand::DestroyDeleted(variable.clone(), vec![change.entry]));
    if cx.one_in(3) {
        by_role(&cx.user_or_host()?, command)
    } else {
        by_actor(change.actor.clone(), command)
    }
}
