//! The facts about a role that `list` and `show` both print.

use conclave_domain::types::id::{Id, ResourceKind};
use serde::{Deserialize, Serialize};

/// The server's document of a resource.
#[derive(Deserialize)]
pub(super) struct Document {
    id: Id,
    owner: Id,
    policy: Option<Id>,
    created_at: String,
    annotations: Vec<Annotation>,
    #[serde(default)]
    restricted_to: Vec<String>,
    #[serde(default)]
    disabled: bool,
    #[serde(default)]
    disabled_by_administrator: bool,
}

#[derive(Deserialize)]
struct Annotation {
    name: String,
    value: String,
}

/// A user, group or application.
#[derive(Serialize)]
pub(super) struct Record {
    pub(super) id: Id,
    pub(super) name: String,
    /// A group has none.
    pub(super) state: Option<&'static str>,
    pub(super) disabled_by: Option<&'static str>,
    pub(super) restricted_to: Vec<String>,
    pub(super) description: Option<String>,
    pub(super) owner: Id,
    pub(super) policy: Option<Id>,
    pub(super) created_at: String,
}

impl From<Document> for Record {
    fn from(document: Document) -> Self {
        let annotation = |name: &str| {
            document.annotations.iter().find(|one| one.name == name).map(|one| one.value.clone())
        };
        let disabled_by = if document.disabled_by_administrator {
            "an administrator"
        } else if annotation("ldap-sync/disabled").as_deref() == Some("true") {
            "LDAP Sync"
        } else {
            "policy"
        };
        let state = if document.disabled { "disabled" } else { "enabled" };
        Self {
            name: document.id.identifier().to_owned(),
            state: (document.id.kind() != ResourceKind::Group).then_some(state),
            disabled_by: document.disabled.then_some(disabled_by),
            description: annotation("description"),
            id: document.id,
            restricted_to: document.restricted_to,
            owner: document.owner,
            policy: document.policy,
            created_at: document.created_at,
        }
    }
}

impl Record {
    /// The name of the declaring policy, for a table.
    pub(super) fn branch(&self) -> String {
        self.policy.as_ref().map_or("-", Id::identifier).to_owned()
    }
}
