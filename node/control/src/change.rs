//! A command of the node itself or of its operator, with what must be committed along with it.

use std::sync::Arc;

use conclave_api_core::audit::Record;
use conclave_common::exit::{Exit, Failure};
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::outcome::Rejection;
use conclave_domain::types::time::Timestamp;
use conclave_raft::ProposalGroup;

/// The argument of [`crate::Control::commit`]. A plain [`Command`] converts to one.
pub struct Change {
    pub(crate) command: Command,
    pub(crate) actor: Actor,
    pub(crate) client_ip: String,
    pub(crate) at: Option<Timestamp>,
    pub(crate) records: Vec<Record>,
    pub(crate) group: Option<Arc<ProposalGroup>>,
}

impl From<Command> for Change {
    fn from(command: Command) -> Self {
        let (client_ip, records) = Default::default();
        Self { command, actor: Actor::Node, client_ip, at: None, records, group: None }
    }
}

impl Change {
    /// Commits it on behalf of a client.
    #[must_use]
    pub fn by(self, actor: Actor, client_ip: String) -> Self {
        Self { actor, client_ip, ..self }
    }

    /// Decides it at this time instead of the current one. A command that deletes by age needs the retention time.
    #[must_use]
    pub fn at(self, time: Timestamp) -> Self {
        Self { at: Some(time), ..self }
    }

    /// Stores audit records in the same log entry, so that neither can be lost without the other.
    #[must_use]
    pub fn audited(self, records: Vec<Record>) -> Self {
        Self { records, ..self }
    }

    /// Lets it wait in a group, if there is one and this node leads.
    #[must_use]
    pub fn in_group(self, group: Option<Arc<ProposalGroup>>) -> Self {
        Self { group, ..self }
    }
}

/// Why a change was not committed.
#[derive(Debug, thiserror::Error)]
pub enum ChangeError {
    /// The state machine rejected it.
    #[error("{0}")]
    Rejected(Rejection),
    /// It failed, or its outcome is unknown.
    #[error(transparent)]
    Failed(#[from] Failure),
}

impl From<ChangeError> for Failure {
    fn from(error: ChangeError) -> Self {
        match error {
            ChangeError::Rejected(rejection) => Self::new(Exit::Refused, rejection),
            ChangeError::Failed(failure) => failure,
        }
    }
}
