//! The text form of what an import, copy, move or deletion, or its undo, does to each secret.

use conclave_api_types::undo::{SecretAction, SecretChange};
use conclave_common::text::Text;

use crate::routes::dry_run;

/// What a change did.
pub(crate) fn done(secrets: &[SecretChange]) -> Text {
    table(secrets, ["added", "overwritten", "deleted", "moved"])
}

/// What an undo does.
pub(crate) fn reverted(secrets: &[SecretChange]) -> Text {
    table(secrets, ["restore", "restore earlier value", "delete", "move back"])
}

pub(crate) fn moves(secrets: &[SecretChange]) -> Text {
    let cells = |secret: &SecretChange| {
        vec![secret.from.as_deref().map_or_default(identifier), identifier(&secret.id)]
    };
    dry_run::table(&["FROM", "TO"], secrets.iter().map(cells).collect())
}

fn table(secrets: &[SecretChange], [added, changed, deleted, moved]: [&str; 4]) -> Text {
    let cells = |secret: &SecretChange| {
        let (action, details) = match secret.action {
            SecretAction::Added => (added, None),
            SecretAction::Changed => {
                let versions = secret.previous_version.zip(secret.version);
                (changed, versions.map(|(old, new)| format!("version {old} -> {new}")))
            }
            SecretAction::Deleted => (deleted, None),
            SecretAction::Moved => {
                (moved, secret.from.as_deref().map(|from| format!("from {}", identifier(from))))
            }
        };
        vec![identifier(&secret.id), action.to_owned(), details.unwrap_or_default()]
    };
    dry_run::table(&["SECRET", "ACTION", "DETAILS"], secrets.iter().map(cells).collect())
}

fn identifier(full: &str) -> String {
    full.splitn(3, ':').last().unwrap_or(full).to_owned()
}
