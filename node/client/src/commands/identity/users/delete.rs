//! `user delete`: shows what a deletion would remove, and then loads it.

use clap::Args;
use conclave_common::exit::{Exit, Failure};
use conclave_policy::edit::Edit;
use serde_json::json;

use super::route;
use crate::args::ids::short;
use crate::commands::policy::edits::EditArgs;
use crate::routes::{dry_run, lookup};
use crate::session::Session;
use crate::terminal::input;
use crate::terminal::output::{OutputFormat, print_note, shell_word};

/// Arguments of `user delete`.
#[derive(Debug, Args)]
pub struct DeleteArgs {
    /// Name of the user.
    name: String,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    edit: EditArgs,
}

pub(super) async fn delete(args: &DeleteArgs, output: OutputFormat) -> Result<(), Failure> {
    let session = Session::open().await?;
    let user = route::user_id(&session, &args.name)?;
    let found = lookup::resource(&session, &user).await?.ok_or_else(|| lookup::not_found(&user))?;
    let edit = Edit::Delete(user.clone());
    let load = match found.policy {
        Some(policy) => args.edit.removal(&session, policy, edit)?,
        None => args.edit.addition(&session, &[edit]).await?,
    };
    if args.edit.is_preview() {
        return args.edit.preview(&session, &[load], output).await;
    }
    print_note(dry_run::deletions(&load.dry_run(&session).await?));
    input::confirm_yes(args.yes)?;
    load.apply_quietly(&session).await?;
    // A load succeeds even if one of its statements has no effect.
    if lookup::is_visible(&session, &user).await? {
        let message = format!(
            "{} still exists, because policy '{}' cannot delete it",
            short(&user),
            load.branch()
        );
        return Err(Failure::new(Exit::Failed, message));
    }
    print_note(format_args!(
        "To list the secrets to rotate, run `conclave user offboard {} --dry-run`.",
        shell_word(user.identifier())
    ));
    output.show(&json!({ "deleted": user }), || format!("Deleted {}", short(&user)))
}
