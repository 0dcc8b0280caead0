//! Explains which later changes prevent an undo, and what to do about them.

use conclave_api_core::error::ApiError;
use conclave_api_types::undo::UndoConflict;
use conclave_domain::access::rbac;
use conclave_domain::journal::undo::{Conflict, Plan};
use conclave_domain::model::effect::RowKey;
use conclave_domain::model::journal::Attachment;
use conclave_domain::model::records::Version;
use conclave_domain::state::State;
use conclave_domain::types::id::{Id, ResourceKind};

use super::viewer::Viewer;

const CONFLICTS_MAX: usize = 100;

/// Fails with 409 if the plan has conflicts.
pub(super) fn check(viewer: &Viewer<'_>, plan: &Plan) -> Result<(), ApiError> {
    let mut conflicts = Vec::<UndoConflict>::new();
    let mut all = plan.conflicts.iter().map(|conflict| document(viewer, conflict));
    while conflicts.len() < CONFLICTS_MAX
        && let Some(conflict) = all.next()
    {
        // A role and its resource are separate rows, and so are the versions of a secret.
        if conflicts.iter().all(|listed| listed.message != conflict.message) {
            conflicts.push(conflict);
        }
    }
    if conflicts.is_empty() {
        return Ok(());
    }
    let entry = plan.summary.index.0;
    let has_values = plan.superseded.iter().any(|item| matches!(item, Attachment::Value(..)));
    let has_new_owner = plan.conflicts.iter().any(|conflict| {
        matches!(conflict, Conflict::Replaced(RowKey::Resource(record), user) if user.kind() == ResourceKind::User && record != user)
    });
    let is_recreated = plan.conflicts.iter().any(|one| matches!(one, Conflict::SecretChanged(_)));
    let has_advice = has_values && plan.effects.is_empty() && !is_recreated;
    if let Some(first) = conflicts.first_mut().filter(|_| has_advice) {
        first.message.push_str(if has_new_owner {
            " The deleted values are still in the trash, because the new user may be another person. \
             You can also restore them by declaring the records without an owner and repeating the undo."
        } else {
            " Its deleted values are still in the trash. Unless an earlier undo has restored them, \
             delete any variable that has their ID, declare it again without a value, \
             and repeat the undo."
        });
    }
    let omitted = all
        .next()
        .map_or_default(|_| format!("; only the first {CONFLICTS_MAX} conflicts are listed"));
    Err(ApiError::UndoConflict {
        message: format!("change {entry} cannot be undone because of later changes{omitted}"),
        conflicts,
    })
}

fn document(viewer: &Viewer<'_>, conflict: &Conflict) -> UndoConflict {
    let about = |key: &RowKey, problem: &str| {
        // What no longer exists was a part of the change, which the caller may see.
        let is_visible = |id: &Id| {
            let is_known = if id.kind() == ResourceKind::Folder {
                // Only a permit that the caller governs is such a conflict.
                matches!(
                    conflict,
                    Conflict::WiderAccess(_)
                        | Conflict::Replaced(..)
                        | Conflict::Revoked(_)
                        | Conflict::Moved(..)
                )
            } else {
                viewer.state.resource(id).is_none()
            };
            is_known || rbac::is_visible(viewer.state, viewer.subject, id)
        };
        match describe(viewer.state, key).filter(|(id, _)| is_visible(id)) {
            Some((id, row)) => (Some(id.to_string()), format!("{row} {problem}")),
            None => (None, format!("A record that is not visible to you {problem}")),
        }
    };
    let (reason, (resource, message)) = match conflict {
        Conflict::AlreadyUndone(undo) => (
            "already-undone",
            (None, format!("The change was already undone by change {}.", undo.0)),
        ),
        Conflict::NothingToUndo => (
            "nothing-to-undo",
            (
                None,
                "Later changes have already reverted this change, so there is nothing to restore."
                    .to_owned(),
            ),
        ),
        Conflict::Changed(key) => {
            ("changed", about(key, "was changed again. Undo the later change first."))
        }
        Conflict::Removed(key, later) => (
            "changed",
            about(
                key,
                &format!(
                    "was affected by a later removal. Undo change {}, or declare again what it removed.",
                    later.0
                ),
            ),
        ),
        Conflict::Replaced(key, id) => (
            "changed",
            about(
                key,
                &format!(
                    "cannot be reverted, because {id} was deleted and declared again. Undo these later changes first."
                ),
            ),
        ),
        Conflict::Missing(id) => (
            "missing",
            (
                Some(id.to_string()),
                format!(
                    "The undo requires {id}, which no longer exists. Restore it or declare it again."
                ),
            ),
        ),
        Conflict::Dependent(key) => (
            "dependent",
            about(
                key,
                "was added later and would also be deleted. Undo the later change, or delete the resource instead.",
            ),
        ),
        Conflict::SecretChanged(id) => (
            "changed",
            about(
                &RowKey::SecretVersion(id.clone(), Version(0)),
                "has changed since. Undo the later change, or return the secret to the state in which this change left it.",
            ),
        ),
        Conflict::Destroyed(id) => (
            "destroyed",
            about(
                &RowKey::SecretVersion(id.clone(), Version(0)),
                "cannot be restored, because it was destroyed or is no longer kept. Set a new value for the secret, and repeat the undo.",
            ),
        ),
        Conflict::Moved(key, later) => (
            "changed",
            about(
                key,
                &format!(
                    "was affected by a later move. Undo change {} first, or make the correction under the new ID.",
                    later.0
                ),
            ),
        ),
        Conflict::NotMoved(id) => (
            "dependent",
            about(
                &RowKey::Resource(id.clone()),
                "was added after the move, and the permits that move back would change who can read it. Move or delete it first.",
            ),
        ),
        Conflict::Revoked(key) => (
            "changed",
            about(
                key,
                "was revoked after the move, and the undo would give the role this access again. Move the secrets back with a new move, and check its preview.",
            ),
        ),
        Conflict::WiderAccess(key) => (
            "wider-access",
            about(
                key,
                "was granted later and would apply to the restored values. Revoke it first.",
            ),
        ),
    };
    UndoConflict { reason: reason.to_owned(), resource, message }
}

/// The resource that a row belongs to, and the row as the subject of a sentence.
#[expect(clippy::wildcard_enum_match_arm, reason = "other rows belong to no resource")]
fn describe<'a>(state: &'a State, key: &'a RowKey) -> Option<(&'a Id, String)> {
    let (id, row) = match key {
        RowKey::Role(id) | RowKey::Resource(id) => (id, "The resource".to_owned()),
        RowKey::Membership(key) if key.ownership => (&key.role, "The resource".to_owned()),
        RowKey::Membership(key) => (&key.role, format!("The membership of {} in", key.member)),
        RowKey::Permission(key) => {
            (&key.resource, format!("The {} privilege of {} on", key.privilege, key.role))
        }
        RowKey::Annotation(id, name) => (id, format!("The annotation {name:?} of")),
        RowKey::Credential(id) => (id, "The network restriction of".to_owned()),
        RowKey::SecretVersion(id, _) => (id, "A value of".to_owned()),
        RowKey::AuthenticatorConfig(id) => (id, "The authenticator configuration of".to_owned()),
        RowKey::SecretId(key) => (&key.host, format!("The secret ID {} of", key.accessor)),
        RowKey::HostFactoryToken(digest) => {
            (&state.host_factory_token(digest)?.factory, "A token of".to_owned())
        }
        _ => return None,
    };
    Some((id, format!("{row} {id}")))
}
