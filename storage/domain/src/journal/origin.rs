//! Which commands the journal records, and which of them read the archive.
#![expect(clippy::wildcard_enum_match_arm, reason = "the journal ignores most commands")]

use super::delta::Origin;
use super::{kv_trash, legacy};
use crate::model::command::{Command, Envelope};
use crate::model::journal::JournalCommand;
use crate::model::keys::KeyCommand;
use crate::model::pki::command::CaCommand;
use crate::model::user::{UserAction, UserCommand};
use crate::state::State;

/// Whether [`crate::apply::apply`] may read the archive, which must then have the writes of all earlier entries.
pub fn reads_archive(state: &State, envelope: &Envelope) -> bool {
    let (_, command) = envelope.unwrapped();
    state.retention().is_some()
        && (origin(command).is_some()
            || matches!(command, Command::Journal(_))
            || kv_trash::is_affected_by(state, command)
            || legacy::is_kv_upgrade(state, command))
}

/// `None` if the command cannot change the policy.
pub(crate) fn origin(command: &Command) -> Option<Origin> {
    match command {
        Command::LoadPolicy { policy, .. } => Some(Origin::Load(policy.clone())),
        Command::ChangeAccount { .. }
        | Command::AddMember { .. }
        | Command::RemoveMember { .. }
        | Command::EnrolHost { .. } => Some(Origin::Api),
        Command::WriteFolder(write) if write.values.values().any(Option::is_none) => {
            Some(Origin::Api)
        }
        Command::Journal(JournalCommand::Undo(entry)) => Some(Origin::Undo(*entry)),
        Command::CreateAccount { .. }
        | Command::DeleteAccount { .. }
        // An undo would revert only the added keys of a write. Paths and variables have versions instead.
        | Command::Kv(_)
        | Command::WriteFolder(_)
        // These start and end temporary memberships, which no undo restores.
        | Command::Access(_)
        | Command::User(UserCommand { action: UserAction::SetDisabled(true), .. })
        | Command::Keys(KeyCommand::ResetAdmin { .. })
        | Command::ServiceCa(CaCommand::Configure { .. }) => Some(Origin::System),
        _ => None,
    }
}
