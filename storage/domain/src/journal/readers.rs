//! Which commands read the archive.

use super::{kv_trash, legacy};
use crate::model::command::{Command, Envelope};
use crate::state::State;

/// Whether [`crate::apply::apply`] may read the archive, which must then have the writes of all earlier entries.
pub fn reads_archive(state: &State, envelope: &Envelope) -> bool {
    let (_, command) = envelope.unwrapped();
    state.retention().is_some()
        && (command.origin().is_some()
            || matches!(command, Command::Journal(_))
            || kv_trash::is_affected_by(state, command)
            || legacy::is_kv_upgrade(state, command))
}
