//! A secret that may be exposed.

use conclave_domain::model::command::Command;
use conclave_domain::model::keys::Mark;
use conclave_domain::types::id::AccountName;

use crate::admin::exposure::{Kind, Name};

/// A secret in the state.
pub struct Item {
    /// Its kind.
    pub kind: Kind,
    /// Its account and ID.
    pub name: Name,
    /// The command that invalidates it, if the operator does not have to supply or deliver a replacement.
    pub revocation: Option<Command>,
}

impl Item {
    pub(super) fn new(kind: Kind, account: Option<&AccountName>, id: impl Into<String>) -> Self {
        let name = Name { account: account.map(ToString::to_string), id: id.into() };
        Self { kind, name, revocation: None }
    }

    pub(super) fn revoked_by(self, command: Command) -> Self {
        Self { revocation: Some(command), ..self }
    }

    /// Identifies it among the dismissed items.
    pub fn dismissal(&self) -> Mark {
        let account = self.name.account.as_deref().unwrap_or_default();
        Mark::of([self.kind.name(), account, &self.name.id].join("\0").as_bytes())
    }
}
