//! Which commands are journaled, and which read the archive.

use super::{kv_trash, legacy};
use crate::model::command::{Command, Envelope};
use crate::model::feature_level::SECRET_CHANGES;
use crate::model::journal::Origin;
use crate::state::State;

/// How the journal records a command at the feature level of the state.
pub(crate) fn origin(state: &State, command: &Command) -> Option<Origin> {
    if matches!(command, Command::WriteFolder(..)) && state.feature_level() >= SECRET_CHANGES {
        return Some(Origin::Api);
    }
    command.origin()
}

/// Whether [`crate::apply::apply`] may read the archive, which must then have the writes of all earlier entries.
pub fn reads_archive(state: &State, envelope: &Envelope) -> bool {
    let (_, command) = envelope.unwrapped();
    state.retention().is_some()
        && (command.origin().is_some()
            || matches!(command, Command::Journal(_))
            || kv_trash::is_affected_by(state, command)
            || legacy::is_kv_upgrade(state, command))
}
