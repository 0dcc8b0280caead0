//! `conclave access`: who has a privilege on a resource, and by which grants.
//!
//! The submodules have the commands that show roles, and that grant, request and revoke access.

pub(crate) mod grants;
pub(crate) mod members;
mod remaining;
pub(crate) mod requests;
pub(crate) mod roles;
mod webhooks;

use std::io::IsTerminal;

use clap::Args;
use conclave_api_types::access::{Access, GrantStep, RoleAccess, TemporaryGrant};
use conclave_common::exit::{Exit, Failure};
use conclave_common::text::Text;
use conclave_domain::types::id::{Id, ResourceKind};
use reqwest::Method;

use crate::api::ClientRequest;
use crate::args::{ids, times};
use crate::routes::{access_caveats, id_hints, lookup};
use crate::session::Session;
use crate::terminal::output::{OutputFormat, print_note, shell_word};

/// Arguments of `access`.
#[derive(Debug, Args)]
pub struct AccessArgs {
    /// ID of a variable, a folder with a trailing slash, or KIND:ID for any other resource.
    id: String,
    /// Privilege, such as read, execute or update.
    #[arg(default_value = "execute")]
    privilege: String,
    /// Show access as of this time: a duration before now (7d), a date, an RFC 3339 timestamp or a log index.
    #[arg(long, value_name = "TIME", value_parser = times::moment)]
    at: Option<String>,
}

/// `conclave access`.
///
/// # Errors
/// When the server refuses.
pub async fn access(args: AccessArgs, output: OutputFormat) -> Result<(), Failure> {
    let session = Session::open().await?;
    let resource = ids::resource_or_folder(session.api.account(), &args.id)?;
    id_hints::warn_if_unknown_privilege(&resource, &args.privilege);
    let command = |folder: &str| {
        let at = args.at.as_deref().map(|at| format!(" --at {}", shell_word(at)));
        let privilege = shell_word(&args.privilege);
        format!("conclave access {folder} {privilege}{}", at.unwrap_or_default())
    };
    let Access { roles, index, .. } =
        match permitted_roles(&session, &args.privilege, &resource, args.at.clone()).await {
            Ok(access) => access,
            Err(failure) => {
                return Err(id_hints::explain(&session, failure, &args.id, command).await);
            }
        };
    if args.privilege == "execute" {
        id_hints::suggest_for_policy(&session, &resource, command).await;
    }
    let is_folder = resource.kind() == ResourceKind::Folder;
    if is_folder {
        print_note(format_args!(
            "Showing the {} permits on {} and its parent folders. Owners, and permits on subfolders or \
             single secrets, are not included. To see another privilege, such as update, name it after the folder.",
            args.privilege,
            ids::short(&resource)
        ));
    }
    match index {
        // A resource that exists has an owner.
        Some(index) if roles.is_empty() && !is_folder => {
            let missing =
                Failure::new(Exit::NotFound, format!("{resource} did not exist at index {index}."));
            let missing = id_hints::explain(&session, missing, &args.id, command).await;
            print_note(Text::document(&missing.message));
        }
        Some(index) => print_note(format_args!("Showing access as of index {index}.")),
        None => {}
    }
    access_caveats::note_for_access(&roles);
    output.show(&roles, || {
        let head = ["ROLE", "WHY", "DECLARED IN"].map(str::to_owned).to_vec();
        let rows = roles.iter().flat_map(|one| rows(one, &args.privilege));
        Text::table(&std::iter::once(head).chain(rows).collect::<Vec<_>>())
    })
}

async fn permitted_roles(
    session: &Session,
    privilege: &str,
    resource: &Id,
    mut at: Option<String>,
) -> Result<Access, Failure> {
    let request = ClientRequest::new(Method::GET, lookup::path("access", resource))
        .query("privilege", privilege)
        .query("limit", "1000");
    let mut roles = Vec::new();
    loop {
        let request =
            request.clone().query("offset", &roles.len().to_string()).query_opt("at", at.as_ref());
        let page: Access =
            lookup::find(session, request).await?.ok_or_else(|| lookup::not_found(resource))?;
        if at.is_some() && page.index.is_none() {
            return Err(Failure::new(
                Exit::Unavailable,
                "the server does not support --at; upgrade the server",
            ));
        }
        at = page.index.map(|index| index.to_string());
        let is_last = page.roles.is_empty();
        roles.extend(page.roles);
        if is_last || roles.len() >= page.count {
            return Ok(Access { roles, ..page });
        }
    }
}

/// How a role has a privilege; `None` if it does not have it.
pub(crate) async fn of_role(
    session: &Session,
    role: &Id,
    privilege: &str,
    resource: &Id,
) -> Result<Option<RoleAccess>, Failure> {
    let (roles, role) =
        (permitted_roles(session, privilege, resource, None).await?.roles, role.to_text());
    Ok(roles.into_iter().find(|access| access.role == role))
}

fn describe(step: &GrantStep, privilege: &str) -> String {
    let target = ids::label(&step.of);
    if let Some(TemporaryGrant { request, expires_at, approvers, reason }) = &step.temporary {
        let approvers: Vec<_> = approvers.iter().map(|role| ids::without_account(role)).collect();
        let by =
            (!approvers.is_empty()).then(|| format!(", approved by {}", approvers.join(" and ")));
        let reason =
            reason.as_ref().filter(|reason| !reason.is_empty()).map(|reason| format!(": {reason}"));
        return format!(
            "member of {target} until {expires_at} (request {request}{}{})",
            by.unwrap_or_default(),
            reason.unwrap_or_default()
        );
    }
    match step.grant.as_str() {
        "permit" if ids::without_account(&step.of).starts_with("folder:") => {
            format!("permitted to {privilege} in folder {target}")
        }
        "permit" => format!("permitted to {privilege}"),
        grant => format!("{grant} of {target}"),
    }
}

/// A row for each grant, with the role in the first.
fn rows(access: &RoleAccess, privilege: &str) -> Vec<Vec<String>> {
    let short = |id: &str| ids::without_account(id).to_owned();
    let steps = access.chain.iter().map(|step| {
        let why = describe(step, privilege);
        vec![String::new(), why, step.policy.as_deref().map_or_default(short)]
    });
    let notes = [
        (access.is_partly_hidden, "(by roles that you may not see)"),
        (access.is_truncated, "(truncated)"),
        (access.has_other_chains, "(and by other grants)"),
    ];
    let notes = notes
        .into_iter()
        .filter(|(is, _)| *is)
        .map(|(_, note)| vec![String::new(), note.to_owned()]);
    let mut rows: Vec<Vec<String>> = steps.chain(notes).collect();
    if let Some(first) = rows.first_mut() {
        first[0] = short(&access.role);
        // Scripts may read the first column as an ID.
        if access.is_disabled && std::io::stdout().is_terminal() {
            first[0].push_str(" (disabled)");
        }
    }
    rows
}
