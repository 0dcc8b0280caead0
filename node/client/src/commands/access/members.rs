//! `add-member` and `remove-member`, of `group` and of `role`: change the members of a group or layer.

use std::time::Duration;

use clap::Args;
use conclave_common::exit::{Exit, Failure};
use conclave_domain::types::id::{Id, ResourceKind};
use conclave_policy::edit::{Edit, Member};
use reqwest::Method;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use super::requests;
use crate::api::{Caller, ClientRequest};
use crate::args::ids::{self, short};
use crate::args::times;
use crate::commands::policy::edits::EditArgs;
use crate::routes::lookup;
use crate::session::Session;
use crate::terminal::output::{OutputFormat, print_note, shell_word};

/// Arguments of `add-member` and `remove-member`.
#[derive(Debug, Args)]
pub struct MemberArgs {
    /// Name of the group, or KIND:ID for any other role, such as layer:app.
    group: String,
    /// Name of a user, application or group, or KIND:ID, such as user:alice, host:shop/web or group:ops.
    #[arg(value_name = "MEMBER")]
    role: String,
    #[command(flatten)]
    edit: EditArgs,
}

/// Arguments of `add-member`.
#[derive(Debug, Args)]
pub struct AddMemberArgs {
    #[command(flatten)]
    member: MemberArgs,
    /// Add a user or host to a group only for this time, such as 30d. The membership is not part of any policy.
    #[arg(long, value_name = "DURATION", value_parser = times::duration, conflicts_with_all = ["print", "dry_run", "branch"])]
    ttl: Option<Duration>,
    /// Why the temporary membership is needed.
    #[arg(long, value_name = "TEXT", requires = "ttl")]
    reason: Option<String>,
}

impl MemberArgs {
    async fn member(&self, session: &Session) -> Result<Member, Failure> {
        Ok(Member {
            role: ids::role(session.api.account(), Some("group"), &self.group)?,
            member: lookup::role(session, &self.role).await?,
        })
    }
}

#[derive(Deserialize)]
struct Membership {
    member: Id,
    ownership: bool,
    policy: Option<Id>,
    /// The ID of the request of a temporary membership.
    request: Option<String>,
}

pub(crate) async fn add(
    AddMemberArgs { member: args, ttl, reason }: AddMemberArgs,
    output: OutputFormat,
) -> Result<(), Failure> {
    let session = Session::open().await?;
    let grant = args.member(&session).await?;
    if let Some(ttl) = ttl {
        let group = ids::of_kind(session.api.account(), ResourceKind::Group, &args.group)?;
        let request = requests::submit(
            &session,
            &group,
            Some(&grant.member),
            ttl,
            reason.unwrap_or_default(),
        )
        .await?;
        return output.show(&request, || requests::summary(&request));
    }
    let load = args.edit.addition(&session, &[Edit::Grant(grant.clone())]).await?;
    if args.edit.is_preview() {
        return args.edit.preview(&session, &[load], output).await;
    }
    load.apply(&session).await?;
    output.show(&json!({ "role": grant.role, "added": grant.member }), || {
        format!("Added {} to {}", short(&grant.member), short(&grant.role))
    })
}

pub(crate) async fn remove(args: MemberArgs, output: OutputFormat) -> Result<(), Failure> {
    let session = Session::open().await?;
    let grant = args.member(&session).await?;
    let (group, member) = (short(&grant.role), short(&grant.member));
    let is_direct =
        |row: &Membership| row.member == grant.member && !row.ownership && row.request.is_none();
    let before =
        members(&session, &grant.role).await?.ok_or_else(|| lookup::not_found(&grant.role))?;
    let Some(membership) = before.iter().find(|row| is_direct(row)) else {
        report_remaining(&session, &grant, &before).await?;
        let message = format!(
            "{member} is not a direct, permanent member of {group}; run `conclave policy role members {}` to \
             list the members",
            shell_word(&group)
        );
        return Err(Failure::new(Exit::NotFound, message));
    };
    if let Some(policy) = membership.policy.clone() {
        let load = args.edit.removal(&session, policy, Edit::Revoke(grant.clone()))?;
        if args.edit.is_preview() {
            return args.edit.preview(&session, &[load], output).await;
        }
        load.apply(&session).await?;
    } else if args.edit.is_preview() || args.edit.policy(&session)?.is_some() {
        let message = format!(
            "{member} was added to {group} through the API, not by a policy; omit --print, \
             --dry-run and --branch to remove it"
        );
        return Err(Failure::new(Exit::Usage, message));
    } else {
        let request =
            members_request(Method::DELETE, &grant.role).query("member", &grant.member.to_text());
        session.api.send(Caller::Token(&session.token), request).await?.success()?;
    }
    // A caller that has removed itself may no longer see the group.
    let after = members(&session, &grant.role).await?.unwrap_or_default();
    if after.iter().any(is_direct) {
        let message =
            format!("the members of {group} were changed concurrently; run the command again");
        return Err(Failure::new(Exit::Failed, message));
    }
    let remains = report_remaining(&session, &grant, &after).await?;
    output.show(
        &json!({ "role": grant.role, "removed": grant.member, "still_member": remains }),
        || format!("Removed {member} from {group}"),
    )
}

fn members_request(method: Method, role: &Id) -> ClientRequest {
    ClientRequest::new(method, lookup::path("roles", role)).query("members", "true")
}

async fn members(session: &Session, role: &Id) -> Result<Option<Vec<Membership>>, Failure> {
    find_if_visible(session, role, members_request(Method::GET, role)).await
}

/// A request about a hidden role would be audited as a failure.
async fn find_if_visible<T: DeserializeOwned>(
    session: &Session,
    role: &Id,
    request: ClientRequest,
) -> Result<Option<T>, Failure> {
    if lookup::is_visible(session, role).await? {
        lookup::find(session, request).await
    } else {
        Ok(None)
    }
}

/// Reports and returns whether the member still holds the role through one of `rows`; `None` if that is hidden.
async fn report_remaining(
    session: &Session,
    grant: &Member,
    rows: &[Membership],
) -> Result<Option<bool>, Failure> {
    let (group, member) = (short(&grant.role), short(&grant.member));
    let request =
        ClientRequest::new(Method::GET, lookup::path("roles", &grant.member)).query("all", "true");
    let Some(held) = find_if_visible::<Vec<Id>>(session, &grant.member, request).await? else {
        print_note(format_args!(
            "Note: indirect memberships were not checked because {member} is not visible to you."
        ));
        return Ok(None);
    };
    for row in rows.iter().filter(|row| held.contains(&row.member)) {
        let source = match &row.request {
            Some(id) => {
                format!("a temporary membership; to end it, run `conclave request end {id}`")
            }
            None if row.member == grant.member => "ownership".to_owned(),
            None => short(&row.member),
        };
        print_note(format_args!(
            "Warning: {member} still has the privileges of {group} through {source}."
        ));
    }
    Ok(Some(held.contains(&grant.role)))
}
