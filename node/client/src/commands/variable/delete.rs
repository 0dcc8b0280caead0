//! `secret delete`: deletes a secret from its folder or, if a policy declares it, by a generated policy.

use clap::Args;
use conclave_common::exit::{Exit, Failure};
use conclave_domain::types::id::{Id, ResourceKind};
use conclave_policy::edit::Edit;
use serde_json::json;

use super::delete_many;
use crate::args::ids::{self, short, without_account};
use crate::commands::folders::key::Key;
use crate::commands::folders::route;
use crate::commands::policy::edits::EditArgs;
use crate::routes::lookup;
use crate::session::Session;
use crate::terminal::output::{OutputFormat, with_hint};

/// Arguments of `secret delete`.
#[derive(Debug, Args)]
pub struct DeleteArgs {
    /// IDs of secrets, or folders with a trailing slash.
    #[arg(required = true, value_name = "ID")]
    targets: Vec<String>,
    /// Delete a folder without asking for confirmation.
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    edit: EditArgs,
}

pub(crate) async fn delete(args: DeleteArgs, output: OutputFormat) -> Result<(), Failure> {
    let session = Session::open().await?;
    let mut targets = Vec::new();
    for text in &args.targets {
        targets.push(route::secret_or_folder(&session, text).await?);
    }
    let id = match &targets[..] {
        [id] if id.kind() == ResourceKind::Variable => id.clone(),
        _ => return delete_many::delete(&session, &args.edit, &targets, args.yes, output).await,
    };
    if !lookup::is_visible(&session, &id).await? {
        return Err(delete_many::missing(&session, &id).await);
    }
    let wants_policy = args.edit.print || args.edit.policy(&session)?.is_some();
    if let Some(key) = Key::of(&id).filter(|_| !wants_policy)
        && let Some(folder) = key.listing(&session).await?
        && let Some(listed) = folder.keys.first()
    {
        // During an upgrade, and where Conclave manages the keys, only a policy can delete them.
        if listed.policy.is_some()
            || !listed.can_update
            || (!folder.can_create && may_delete_by_policy(&session, &args.edit, &id).await?)
        {
            return match delete_by_policy(&session, &args.edit, &id, output).await {
                Err(failure) if matches!(failure.exit, Exit::Forbidden | Exit::NotFound) => {
                    Err(denial(&session, &id, &key, listed.policy.as_deref()).await)
                }
                result => result,
            };
        }
        if args.edit.is_preview() {
            return key.preview_deletion(&session, output).await;
        }
        key.delete(&session).await?;
        return show(&id, output);
    }
    delete_by_policy(&session, &args.edit, &id, output).await
}

async fn may_delete_by_policy(
    session: &Session,
    edit: &EditArgs,
    id: &Id,
) -> Result<bool, Failure> {
    let load = edit.addition(session, &[Edit::Delete(id.clone())]).await?;
    let policy = ids::literal(session.api.account(), ResourceKind::Policy, load.branch())?;
    let policy = lookup::resource(session, &policy).await?;
    Ok(policy.is_some_and(|policy| policy.privileges.iter().any(|name| name == "update")))
}

async fn delete_by_policy(
    session: &Session,
    edit: &EditArgs,
    id: &Id,
    output: OutputFormat,
) -> Result<(), Failure> {
    let load = edit.addition(session, &[Edit::Delete(id.clone())]).await?;
    if edit.is_preview() {
        return edit.preview(session, &[load], output).await;
    }
    delete_many::print_warnings(load.apply_quietly(session).await?);
    // A load succeeds even if one of its statements has no effect.
    if lookup::is_visible(session, id).await? {
        let message = format!(
            "{} still exists; use --branch to specify the policy that declares it",
            short(id)
        );
        return Err(Failure::new(Exit::Failed, message));
    }
    show(id, output)
}

/// Avoids recommending a privilege on a policy, which would give access to every secret below it.
async fn denial(session: &Session, id: &Id, key: &Key<'_>, declaring: Option<&str>) -> Failure {
    let hint = match declaring {
        Some(policy) => format!(
            "It is declared in {}. Ask the owner of that policy to delete it.",
            without_account(policy)
        ),
        None => route::write_access_hint(session, &key.folder).await,
    };
    let message = format!("you do not have permission to delete {}", id.identifier());
    with_hint(&Failure::new(Exit::Forbidden, message), hint)
}

fn show(id: &Id, output: OutputFormat) -> Result<(), Failure> {
    output.show(&json!({ "deleted": id }), || format!("Deleted {}", short(id)))
}
