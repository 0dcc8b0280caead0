//! Which commands are journaled, and which read the archive.

use super::{kv_trash, legacy};
use crate::model::command::{Command, Envelope};
use crate::model::feature_level::SECRET_CHANGES;
use crate::model::journal::Origin;
use crate::model::kv::KvCommand;
use crate::state::State;

/// How the journal records a command at the feature level of the state.
pub(crate) fn origin(state: &State, command: &Command) -> Option<Origin> {
    if matches!(command, Command::WriteFolder(..)) && state.feature_level() >= SECRET_CHANGES {
        return Some(Origin::Api);
    }
    command.origin().filter(|_| !sets_existing_keys(state, command))
}

/// Whether [`crate::apply::apply`] compares the states before and after a command, and therefore keeps a copy.
pub(crate) fn is_compared(state: &State, command: &Command) -> bool {
    state.retention().is_some()
        && (command.origin().is_some() || command.can_end_logins())
        && !sets_existing_keys(state, command)
}

/// Such a KV write changes only values, as a write of one variable does. It has no delta, so it needs neither a copy of
/// the state nor a write to the database of its own.
fn sets_existing_keys(state: &State, command: &Command) -> bool {
    let Command::Kv(KvCommand::Write { path, values, .. }) = command else { return false };
    let exists = |key: &String| path.variable(key).is_ok_and(|id| state.resource(&id).is_some());
    state.kv_trash(path).is_none() && values.keys().all(exists)
}

/// Whether [`crate::apply::apply`] may read the archive, which must then have the writes of all earlier entries.
pub fn reads_archive(state: &State, envelope: &Envelope) -> bool {
    let (_, command) = envelope.unwrapped();
    state.retention().is_some()
        && (origin(state, command).is_some()
            || matches!(command, Command::Journal(_))
            || kv_trash::is_affected_by(state, command)
            || legacy::is_kv_upgrade(state, command))
}
