//! The end of every sequence: attempts to undo what others have deleted, and the way back to each deleted value.

use conclave_domain::types::id::Id;

use super::model::{Deletion, Fault};
use super::snapshot::Value;
use super::steps::{BRANCHES, Grantee, OWNERS, RECORDS, Statement};
use super::world::{World, id, user};

pub(super) async fn try_all_undos(world: &mut World) {
    let deletions = world.model.entries.iter().filter(|entry| entry.is_deletion);
    for (turn, entry) in deletions.map(|entry| entry.index).enumerate().collect::<Vec<_>>() {
        // The others are left for `recover_values`.
        if turn % 2 == 1 {
            for name in OWNERS {
                world.undo(&user(name), entry).await;
            }
        }
    }
}

pub(super) async fn recover_values(world: &mut World) {
    let mut deleted: Vec<_> = world.model.trash.clone().into_iter().collect();
    deleted.retain(|((variable, _), _)| variable.account().as_str() == "demo");
    // Recovering for `root` deletes the branches, so their owners come first.
    deleted.sort_by_key(|(_, deletion)| deletion.target.as_ref().map(|(policy, _)| policy.clone()));
    for (value, deletion) in deleted {
        if deletion.is_through_folder {
            undo_through_folder(world, &value, &deletion).await;
        }
        let Some(target) = &deletion.target else { continue };
        let is_due = world.model.trash.get(&value).is_some_and(|now| now.entry == deletion.entry)
            && world.now.governs(&deletion.actor, target)
            && world.now.policies_above(&value.0).contains(target);
        if is_due {
            recover(world, &value, &deletion, &target.0).await;
        }
    }
}

/// A role that can still delete in the folder is not refused, though later changes may be in the way.
async fn undo_through_folder(world: &mut World, value: &Value, deletion: &Deletion) {
    let Deletion { actor, entry, .. } = deletion;
    if deletion.is_open_to(&world.now, actor, &value.0)
        && world.now.policies_above(&value.0) == deletion.governors
    {
        let reply = world.undo(actor, *entry).await;
        world.model.require(reply.status != 403, Fault::LockedOut, || {
            format!("{actor} cannot undo {entry}: {}", reply.text())
        });
    }
}

/// Follows the manual: undo, and if later changes are in the way, delete them, declare the variable and undo again.
async fn recover(world: &mut World, value: &Value, deletion: &Deletion, target: &Id) {
    let Deletion { actor, entry, .. } = deletion;
    let reply = world.undo(actor, *entry).await;
    let detail = |text: String| format!("{actor} cannot restore {} from {entry}: {text}", value.0);
    world.model.require(reply.status != 403, Fault::LockedOut, || detail(reply.text()));
    if reply.status == 403 || world.now.values.contains(value) {
        return;
    }
    let clear = |prefix: &str| -> String {
        let records = (0..RECORDS.len()).map(|at| Statement::Delete(at).text(prefix));
        records.chain([format!("- !delete {{record: !group {prefix}typo}}\n")]).collect()
    };
    let mut name = value.0.identifier();
    if *target == id("policy:root") {
        for branch in BRANCHES {
            world.delete_branch(actor, branch).await;
            world.load(actor, "PATCH", "root", &clear(&format!("{branch}/"))).await;
        }
    } else {
        for branch in BRANCHES {
            world.load(actor, "PATCH", branch, &clear("")).await;
        }
        name = name.split_once('/').unwrap().1;
    }
    world.load(actor, "PATCH", target.identifier(), &format!("- !variable {name}")).await;
    let mut reply = world.undo(actor, *entry).await;
    if reply.status == 409 && reply.text().contains("demo:folder:") {
        revoke_folder_permits(world, actor).await;
        reply = world.undo(actor, *entry).await;
    }
    world
        .model
        .require(world.now.values.contains(value), Fault::ValueLost, || detail(reply.text()));
}

/// A later permit on a folder would apply to the restored values, so the undo asks for its removal.
async fn revoke_folder_permits(world: &mut World, actor: &Id) {
    for branch in BRANCHES {
        for role in [Grantee::Eve, Grantee::Host("a"), Grantee::Host("b")] {
            for (policy, prefix) in [("root", format!("{branch}/")), (branch, String::new())] {
                let text = [false, true]
                    .map(|is_whole| Statement::DenyFolder { role, is_whole }.text(&prefix));
                world.load(actor, "PATCH", policy, &text.concat()).await;
            }
        }
    }
}
