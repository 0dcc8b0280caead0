//! `role show|exists|members|memberships`: shows roles and their grants.

use clap::{Args, Subcommand};
use conclave_common::exit::Failure;
use conclave_domain::types::id::ResourceKind;
use reqwest::Method;
use serde_json::Value;

use super::members::{self, AddMemberArgs, MemberArgs};
use crate::api::{ClientRequest, parse_response};
use crate::args::ids::FullId;
use crate::commands::resources::{ExistsArgs, IdArg};
use crate::routes::lookup;
use crate::session::{self, Session};
use crate::terminal::output::{self, OutputFormat};

/// Inspect roles and manage their members.
#[derive(Debug, Subcommand)]
pub enum RoleCommand {
    /// Show a role and its members as JSON.
    Show(IdArg),
    /// Check whether a role exists and is visible to you. Prints true or false.
    Exists(ExistsArgs),
    /// List the direct members of a role.
    Members(GrantsArgs),
    /// List the direct and indirect memberships of a role, including the role itself.
    Memberships(MembershipsArgs),
    /// Add a member to a group or layer.
    #[command(after_help = "\
Examples:
  conclave group add-member ops user:alice
  conclave group add-member layer:app host:app/web --print")]
    AddMember(AddMemberArgs),
    /// Remove a member from a group or layer.
    #[command(after_help = "\
Examples:
  conclave group remove-member ops user:alice
  conclave group remove-member layer:app host:app/web --dry-run")]
    RemoveMember(MemberArgs),
}

/// Arguments of `role members`.
#[derive(Debug, Args)]
pub struct GrantsArgs {
    /// Role in the form KIND:ID, such as group:ops.
    id: String,
    /// Print the details of each direct membership as JSON.
    #[arg(short, long)]
    verbose: bool,
}

/// Arguments of `role memberships`.
#[derive(Debug, Args)]
pub struct MembershipsArgs {
    #[command(flatten)]
    grants: GrantsArgs,
    /// List only direct memberships.
    #[arg(short, long)]
    direct: bool,
}

/// `conclave policy role …`.
///
/// # Errors
/// When the server refuses.
pub async fn role(command: RoleCommand, output: OutputFormat) -> Result<(), Failure> {
    match command {
        RoleCommand::Show(IdArg { id }) => {
            let answer = session::get(|api| path(api.account(), &id)).await?;
            output::show_document(&answer, output, output::pretty_json)
        }
        RoleCommand::Exists(args) => {
            let session = Session::open().await?;
            let id = FullId::parse_role(session.api.account(), None, &args.id.id)?;
            let is_role = id.kind.parse().is_ok_and(ResourceKind::is_role);
            let exists = is_role && lookup::exists(&session, &id).await?;
            args.verdict.show_result(output, "exists", exists)
        }
        RoleCommand::AddMember(args) => members::add(args, output).await,
        RoleCommand::RemoveMember(args) => members::remove(args, output).await,
        RoleCommand::Members(args) => grants(&args, "members", "member", output).await,
        RoleCommand::Memberships(MembershipsArgs { grants: args, direct }) => {
            if direct || args.verbose {
                grants(&args, "memberships", "role", output).await
            } else {
                let answer = session::send(|api| {
                    Ok(ClientRequest::new(Method::GET, path(api.account(), &args.id)?)
                        .query("all", "true"))
                });
                output::show_document(&answer.await?.success()?, output, output::sorted_lines)
            }
        }
    }
}

async fn grants(
    args: &GrantsArgs,
    what: &str,
    column: &str,
    output: OutputFormat,
) -> Result<(), Failure> {
    let answer = session::send(|api| {
        Ok(ClientRequest::new(Method::GET, path(api.account(), &args.id)?).query(what, "true"))
    })
    .await?
    .success()?;
    if args.verbose {
        return output::show_document(&answer, output, output::pretty_json);
    }
    let rows: Vec<Value> = parse_response(&answer)?;
    let mut ids: Vec<&str> = rows.iter().filter_map(|row| row[column].as_str()).collect();
    ids.sort_unstable();
    // An owner that is also a member has two rows.
    ids.dedup();
    output.show(&ids, || output::id_lines(&ids))
}

fn path(account: &str, id: &str) -> Result<String, Failure> {
    Ok(format!("/roles/{}", FullId::parse_role(account, None, id)?.path()))
}
