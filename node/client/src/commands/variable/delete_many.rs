//! `secret delete` with several IDs or a folder. It is always one change, so that one undo restores everything.

use std::collections::BTreeMap;

use conclave_api_types::folders::FolderChange;
use conclave_common::exit::{Exit, Failure};
use conclave_common::text::Text;
use conclave_domain::access::folder;
use conclave_domain::types::id::{Id, ResourceKind};
use conclave_policy::edit::Edit;
use reqwest::StatusCode;
use serde_json::json;

use crate::args::ids::{short, without_account};
use crate::commands::folders::route;
use crate::commands::journal::undo;
use crate::commands::policy::edits::{EditArgs, Load};
use crate::commands::policy::load_warnings;
use crate::commands::resources;
use crate::routes::{id_hints, lookup};
use crate::session::Session;
use crate::terminal::input;
use crate::terminal::output::{OutputFormat, print_note, with_hint};

/// The secrets to delete, each with the policy that declares it.
type Selection = BTreeMap<Id, Option<String>>;

/// The one request that deletes a selection.
enum Deletion {
    InFolder(Id, Box<FolderChange>),
    ByPolicy(Load),
}

pub(super) async fn delete(
    session: &Session,
    edit: &EditArgs,
    targets: &[Id],
    is_confirmed: bool,
    output: OutputFormat,
) -> Result<(), Failure> {
    let selection = select(session, targets).await?;
    let deletion = plan(session, edit, &selection).await?;
    if let (Deletion::ByPolicy(load), true) = (&deletion, edit.print) {
        return edit.preview(session, std::slice::from_ref(load), output).await;
    }
    let names = || Text::lines(selection.keys().map(|id| format!("  {}", id.identifier())));
    let (count, is_dry_run) = (route::secrets(selection.len()), edit.is_preview());
    // An empty shell variable can turn the ID of one secret into its folder.
    let must_confirm = !is_confirmed && targets.iter().any(|id| id.kind() == ResourceKind::Folder);
    if is_dry_run || must_confirm {
        deletion.send(session, &selection, true).await?;
    }
    if !is_dry_run {
        if must_confirm {
            print_note(Text::line(format_args!("This deletes {count}:")).then(names()));
            input::confirm_yes(false)?;
        }
        deletion.send(session, &selection, false).await?;
    }
    let deleted: Vec<_> = selection.keys().collect();
    output.show(&json!({ "deleted": deleted, "dry_run": is_dry_run }), || {
        if is_dry_run {
            Text::line("Dry run. No changes were applied.")
                .then(format!("{count} would be deleted:"))
                .then(names())
        } else if must_confirm {
            Text::line(format_args!("Deleted {count}."))
        } else {
            Text::line(format_args!("Deleted {count}:")).then(names())
        }
    })
}

async fn select(session: &Session, targets: &[Id]) -> Result<Selection, Failure> {
    let mut selection = Selection::new();
    for target in targets {
        if target.kind() != ResourceKind::Folder {
            let Some(secret) = lookup::resource(session, target).await? else {
                return Err(missing(session, target).await);
            };
            selection.insert(target.clone(), secret.policy.as_ref().map(Id::to_text));
            continue;
        }
        let found = resources::variables_under(session, Some(target.identifier())).await?;
        if found.is_empty() {
            let message = format!(
                "{} contains no secrets that are visible to you; check the path with `conclave \
                 secret list`",
                short(target)
            );
            return Err(Failure::new(Exit::NotFound, message));
        }
        selection.extend(found.into_iter().map(|secret| (secret.id, secret.policy)));
    }
    Ok(selection)
}

/// The failure for a secret that is not visible, which may be a folder without its slash.
pub(super) async fn missing(session: &Session, id: &Id) -> Failure {
    let text = short(id);
    let command = |folder: &str| format!("conclave secret delete {folder}");
    id_hints::explain(session, lookup::not_found(id), &text, command).await
}

async fn plan(
    session: &Session,
    edit: &EditArgs,
    selection: &Selection,
) -> Result<Deletion, Failure> {
    let needs_policy =
        edit.print || edit.policy(session)?.is_some() || selection.values().any(Option::is_some);
    if let Some(folder) = common_folder(selection).filter(|_| !needs_policy) {
        let start = folder.identifier().len() + 1;
        let names = selection.keys().map(|id| id.identifier()[start..].to_owned());
        let change = FolderChange { delete: Some(names.collect()), ..FolderChange::default() };
        return Ok(Deletion::InFolder(folder, Box::new(change)));
    }
    let edits: Vec<_> = selection.keys().cloned().map(Edit::Delete).collect();
    edit.addition(session, &edits).await.map(Deletion::ByPolicy)
}

/// The innermost folder that contains all of the secrets.
fn common_folder(selection: &Selection) -> Option<Id> {
    let (first, _) = selection.first_key_value()?;
    folder::ancestors(first).find(|above| selection.keys().all(|id| folder::covers(above, id)))
}

impl Deletion {
    async fn send(
        &self,
        session: &Session,
        selection: &Selection,
        is_dry_run: bool,
    ) -> Result<(), Failure> {
        match self {
            Self::InFolder(folder, change) => {
                let response = route::post(session, folder, change, is_dry_run).await?;
                if response.status == StatusCode::FORBIDDEN {
                    require_update(session, selection).await?;
                }
                undo::print_hint(route::result(session, folder, response).await?.undo_index);
                Ok(())
            }
            Self::ByPolicy(load) if is_dry_run => {
                let preview =
                    load.dry_run(session).await.map_err(|failure| explain(failure, selection))?;
                print_warnings(
                    serde_json::from_value(preview["warnings"].clone()).unwrap_or_default(),
                );
                Ok(())
            }
            Self::ByPolicy(load) => {
                let applied = load.apply_quietly(session).await;
                print_warnings(applied.map_err(|failure| explain(failure, selection))?);
                require_gone(session, selection).await
            }
        }
    }
}

/// Omits the warning that the load deletes secrets, which is what the user has asked for.
pub(super) fn print_warnings(mut warnings: Vec<String>) {
    warnings.retain(|warning| !warning.starts_with("This load deletes"));
    load_warnings::print(&warnings);
}

/// The server's refusal recommends access to the common folder, which can be much more than is needed.
async fn require_update(session: &Session, selection: &Selection) -> Result<(), Failure> {
    for id in selection.keys() {
        if let Some(secret) = lookup::resource(session, id).await?
            && !secret.privileges.iter().any(|name| name == "update")
            && let Some(folder) = folder::ancestors(id).next()
        {
            let message = format!(
                "nothing was deleted, because you do not have permission to delete {}",
                id.identifier()
            );
            let hint = route::write_access_hint(session, &folder).await;
            return Err(with_hint(&Failure::new(Exit::Forbidden, message), hint));
        }
    }
    Ok(())
}

/// Replaces the refusal of a load that the user did not ask for.
fn explain(failure: Failure, selection: &Selection) -> Failure {
    if !matches!(failure.exit, Exit::Forbidden | Exit::NotFound) {
        return failure;
    }
    let declared = selection.iter().find_map(|(id, policy)| Some((id, policy.as_deref()?)));
    let hint = match declared {
        Some((id, policy)) => format!(
            "{} is declared in {}. Ask the owner of that policy to delete it.",
            id.identifier(),
            without_account(policy)
        ),
        None => "Only a policy load can delete secrets that have no folder in common. Repeat the \
                 command for each folder."
            .to_owned(),
    };
    let message =
        "nothing was deleted, because you cannot update a policy that contains all of the secrets";
    with_hint(&Failure::new(Exit::Forbidden, message), hint)
}

/// A load succeeds even if one of its statements has no effect.
async fn require_gone(session: &Session, selection: &Selection) -> Result<(), Failure> {
    let mut kept = Vec::new();
    for id in selection.keys() {
        if lookup::is_visible(session, id).await? {
            kept.push(id.identifier());
        }
    }
    if kept.is_empty() {
        return Ok(());
    }
    let message = format!(
        "these secrets still exist: {}; use --branch to specify the policy that declares them",
        kept.join(", ")
    );
    Err(Failure::new(Exit::Failed, message))
}
