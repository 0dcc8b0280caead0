//! `conclave access`: who has a privilege on a resource, and by which grants.

use clap::Args;
use conclave_api_types::access::{Access, RoleAccess};
use conclave_common::exit::Failure;
use conclave_common::text::Text;
use reqwest::Method;

use super::api::{Caller, ClientRequest, parse_response};
use super::ids::FullId;
use super::session::session;
use crate::output::OutputFormat;

/// Arguments of `access`.
#[derive(Debug, Args)]
pub struct AccessArgs {
    /// KIND:ID, such as variable:app/db/password.
    id: String,
    /// The privilege: read, execute, update, …
    #[arg(default_value = "execute")]
    privilege: String,
}

/// `conclave access`.
///
/// # Errors
/// When the server refuses.
pub async fn access(args: AccessArgs, output: OutputFormat) -> Result<(), Failure> {
    let (api, token) = session().await?;
    let path = format!("/access/{}", FullId::parse(api.account(), None, &args.id)?.path());
    let request = ClientRequest::new(Method::GET, path)
        .query("privilege", &args.privilege)
        .query("limit", "1000");
    let mut roles = Vec::new();
    loop {
        let request = request.clone().query("offset", &roles.len().to_string());
        let page: Access =
            parse_response(&api.send(Caller::Token(&token), request).await?.success()?)?;
        let is_last = page.roles.is_empty();
        roles.extend(page.roles);
        if is_last || roles.len() >= page.count {
            break;
        }
    }
    output.show(&roles, || {
        let head = ["ROLE", "WHY", "DECLARED IN"].map(str::to_owned).to_vec();
        let rows = roles.iter().flat_map(|one| rows(one, &args.privilege));
        Text::table(&std::iter::once(head).chain(rows).collect::<Vec<_>>())
    })
}

/// A row for each grant, with the role in the first.
fn rows(access: &RoleAccess, privilege: &str) -> Vec<Vec<String>> {
    let short = |id: &str| id.split_once(':').map_or(id, |(_account, rest)| rest).to_owned();
    let steps = access.chain.iter().map(|step| {
        let why = match step.grant.as_str() {
            "permit" => format!("permitted to {privilege}"),
            grant => format!("{grant} of {}", short(&step.of)),
        };
        vec![String::new(), why, step.policy.as_deref().map(short).unwrap_or_default()]
    });
    let notes = [
        (access.is_partly_hidden, "(by roles that you may not see)"),
        (access.has_other_chains, "(and by other grants)"),
    ];
    let notes = notes
        .into_iter()
        .filter(|(is, _)| *is)
        .map(|(_, note)| vec![String::new(), note.to_owned()]);
    let mut rows: Vec<Vec<String>> = steps.chain(notes).collect();
    if let Some(first) = rows.first_mut() {
        first[0] = short(&access.role);
    }
    rows
}
