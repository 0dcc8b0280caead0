//! `group create`: creates a group through a generated policy.

use clap::{Args, Subcommand};
use conclave_common::exit::{Exit, Failure};
use conclave_domain::types::id::ResourceKind;
use conclave_policy::edit::Edit;
use serde_json::json;

use crate::args::ids::{self, short};
use crate::commands::policy::edits::EditArgs;
use crate::routes::dry_run;
use crate::session::Session;
use crate::terminal::output::{OutputFormat, print_note};

/// Manage groups.
#[derive(Debug, Subcommand)]
pub enum GroupCommand {
    /// Create a group.
    #[command(after_help = "\
Examples:
  conclave group create developers
  conclave grant group:developers shop/dev/ --write
  conclave role add-member developers user:carol")]
    Create(GroupCreateArgs),
}

/// Arguments of `group create`.
#[derive(Debug, Args)]
pub struct GroupCreateArgs {
    /// ID of the new group.
    name: String,
    #[command(flatten)]
    edit: EditArgs,
}

/// `conclave group create`.
///
/// # Errors
/// When the group exists, or the server refuses.
pub async fn group(command: GroupCommand, output: OutputFormat) -> Result<(), Failure> {
    let GroupCommand::Create(args) = command;
    let session = Session::open().await?;
    let group = ids::of_kind(session.api.account(), ResourceKind::Group, &args.name)?;
    let load = args.edit.addition(&session, &[Edit::declare(group.clone())]).await?;
    if !args.edit.print && dry_run::created(&load.dry_run(&session).await?).is_empty() {
        let message = format!("{} already exists; choose another name", short(&group));
        return Err(Failure::new(Exit::Refused, message));
    }
    if args.edit.is_preview() {
        return args.edit.preview(&session, &[load], output).await;
    }
    load.apply(&session).await?;
    print_note(load.replacement_note("this group and its permits"));
    output.show(&json!({ "role": group }), || {
        format!("Created {} in policy '{}'", short(&group), load.branch())
    })
}
