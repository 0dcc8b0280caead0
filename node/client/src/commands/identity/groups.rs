//! `conclave group`: the commands for groups, and their creation.

use clap::{Args, Subcommand};
use conclave_common::exit::Failure;
use conclave_domain::types::id::ResourceKind;
use conclave_policy::edit::Edit;
use serde_json::json;

use super::lifecycle::{self, delete, list, show};
use crate::args::ids::short;
use crate::commands::access::members::{self, AddMemberArgs, MemberArgs};
use crate::commands::policy::edits::EditArgs;
use crate::session::Session;
use crate::terminal::output::{OutputFormat, print_note};

/// Manage groups and their members.
#[derive(Debug, Subcommand)]
pub enum GroupCommand {
    /// List the groups that are visible to you.
    List(list::ListArgs),
    /// Show the members and access of a group.
    Show {
        /// Name of the group.
        name: String,
    },
    /// Create a group.
    #[command(after_help = "\
Examples:
  conclave group create developers
  conclave grant developers shop/dev/ --write
  conclave group add-member developers carol")]
    Create(GroupCreateArgs),
    /// Delete groups with their permits. Their members are kept, and lose the access that they had through them.
    Delete(delete::GuardedDeleteArgs),
    /// Add a user, an application or another group to a group.
    #[command(after_help = "\
Examples:
  conclave group add-member developers alice
  conclave group add-member readers shop/web
  conclave group add-member on-call user:alice --ttl 8h")]
    AddMember(AddMemberArgs),
    /// Remove a member from a group.
    #[command(after_help = "\
Examples:
  conclave group remove-member developers alice
  conclave group remove-member readers shop/web --dry-run")]
    RemoveMember(MemberArgs),
}

/// Arguments of `group create`.
#[derive(Debug, Args)]
pub struct GroupCreateArgs {
    /// Name of the new group.
    name: String,
    #[command(flatten)]
    edit: EditArgs,
}

/// `conclave group …`.
///
/// # Errors
/// When the server refuses, or the group to create exists.
pub async fn group(command: GroupCommand, output: OutputFormat) -> Result<(), Failure> {
    match command {
        GroupCommand::List(args) => list::list(ResourceKind::Group, args, output).await,
        GroupCommand::Show { name } => show::show(ResourceKind::Group, &name, output).await,
        GroupCommand::Create(args) => create(&args, output).await,
        GroupCommand::Delete(args) => delete::delete(ResourceKind::Group, &args, output).await,
        GroupCommand::AddMember(args) => members::add(args, output).await,
        GroupCommand::RemoveMember(args) => members::remove(args, output).await,
    }
}

async fn create(args: &GroupCreateArgs, output: OutputFormat) -> Result<(), Failure> {
    let session = Session::open().await?;
    let group = lifecycle::role_id(session.api.account(), ResourceKind::Group, &args.name)?;
    let edits = [Edit::declare(group.clone())];
    let load = args.edit.creation(&session, &edits, "choose another name").await?;
    if args.edit.is_preview() {
        return args.edit.preview(&session, &[load], output).await;
    }
    load.apply(&session).await?;
    print_note(load.replacement_note("this group and its permits"));
    output.show(&json!({ "role": group }), || {
        format!("Created {} in policy '{}'", short(&group), load.branch())
    })
}
