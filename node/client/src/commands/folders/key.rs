//! Adds or deletes a single variable through its folder, without loading policy.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use conclave_api_types::folders::{Folder, FolderChange, KeyChange};
use conclave_common::exit::{Exit, Failure};
use conclave_common::text::Text;
use conclave_domain::access::folder;
use conclave_domain::rules::folder_write;
use conclave_domain::types::id::Id;
use serde_json::json;

use super::route;
use crate::args::ids;
use crate::commands::journal::undo;
use crate::session::Session;
use crate::terminal::output::{OutputFormat, print_note};

/// A variable as a name in the folder that directly contains it.
pub(crate) struct Key<'a> {
    variable: &'a Id,
    pub(crate) folder: Id,
    pub(super) name: &'a str,
}

impl<'a> Key<'a> {
    /// `None` for an ID that no folder contains, such as one without a slash.
    pub(crate) fn of(variable: &'a Id) -> Option<Self> {
        let (path, name) = variable.identifier().rsplit_once('/')?;
        let folder = folder::parse_plain(variable.account(), path).ok()?;
        let is_same = folder_write::variable(&folder, name).is_ok_and(|id| id == *variable);
        is_same.then_some(Self { variable, folder, name })
    }

    /// The folder with only this key, if it is visible. `None` if the server has no folder routes.
    pub(crate) async fn listing(&self, session: &Session) -> Result<Option<Folder>, Failure> {
        route::listing(session, &self.folder, Some(self.name)).await
    }

    pub(crate) async fn add(
        &self,
        session: &Session,
        value: &[u8],
        description: Option<String>,
    ) -> Result<KeyChange, Failure> {
        self.send(session, &self.addition(value, description), false).await
    }

    pub(crate) async fn set(&self, session: &Session, value: &[u8]) -> Result<KeyChange, Failure> {
        self.send(session, &FolderChange { overwrite: true, ..self.addition(value, None) }, false)
            .await
    }

    pub(crate) async fn delete(&self, session: &Session) -> Result<(), Failure> {
        self.send(session, &self.deletion(), false).await.map(drop)
    }

    /// Uses a placeholder, so that a dry run does not prompt for the value.
    pub(crate) async fn preview_addition(
        &self,
        session: &Session,
        description: Option<String>,
        output: OutputFormat,
    ) -> Result<(), Failure> {
        self.send(session, &self.addition(b"placeholder", description), true).await?;
        self.show_preview("created", output)
    }

    pub(crate) async fn preview_deletion(
        &self,
        session: &Session,
        output: OutputFormat,
    ) -> Result<(), Failure> {
        self.send(session, &self.deletion(), true).await?;
        self.show_preview("deleted", output)
    }

    fn addition(&self, value: &[u8], description: Option<String>) -> FolderChange {
        let values = BTreeMap::from([(self.name.to_owned(), STANDARD.encode(value).into())]);
        let descriptions = description.map(|text| BTreeMap::from([(self.name.to_owned(), text)]));
        FolderChange { values: Some(values), base64: true, descriptions, ..FolderChange::default() }
    }

    fn deletion(&self) -> FolderChange {
        FolderChange { delete: Some(vec![self.name.to_owned()]), ..FolderChange::default() }
    }

    async fn send(
        &self,
        session: &Session,
        change: &FolderChange,
        is_dry_run: bool,
    ) -> Result<KeyChange, Failure> {
        let response = route::post(session, &self.folder, change, is_dry_run).await?;
        let mut result = route::result(session, &self.folder, response).await?;
        if change.delete.is_some() {
            undo::print_hint(result.undo_index);
        }
        result.keys.pop().ok_or_else(|| Failure::new(Exit::Failed, "the server reported no change"))
    }

    /// The JSON has the fields of a policy's dry run, because scripts cannot know which of the two they get.
    fn show_preview(&self, action: &str, output: OutputFormat) -> Result<(), Failure> {
        let none = json!({ "items": [] });
        let mut dry_run = json!({
            "created": none, "updated": { "before": none, "after": none }, "deleted": none
        });
        dry_run[action]["items"] = json!([
            { "identifier": self.variable, "id": self.variable.identifier(), "type": "variable" }
        ]);
        let document = json!([{
            "branch": null, "mode": null, "policy": null,
            "folder": self.folder.identifier(), "dry_run": dry_run
        }]);
        output.show(&document, || {
            Text::line("Dry run. No changes were applied.")
                .then(format!("{} would be {action}.", ids::short(self.variable)))
        })
    }
}

/// Such a name looks like the one without the whitespace, in every list and message.
pub(crate) fn warn_of_whitespace(name: &str) {
    if let Some(padded) = name.split('/').find(|segment| segment.trim() != *segment) {
        print_note(format_args!(
            "Warning: the name {padded:?} begins or ends with whitespace, which becomes part of \
             the ID. If that is a mistake, correct it with `conclave secret move`."
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_id_with_a_valid_folder_is_a_key() {
        let split = |identifier: &str| {
            let variable: Id = format!("dev:variable:{identifier}").parse().unwrap();
            Key::of(&variable).map(|key| format!("{} {}", key.folder.identifier(), key.name))
        };
        assert_eq!(split("shop/dev/Logging:Level").as_deref(), Some("shop/dev Logging:Level"));
        for identifier in ["top", "/top", "shop//key", "shop/../key", "shop/..", "shop/"] {
            assert_eq!(split(identifier), None, "{identifier}");
        }
    }
}
