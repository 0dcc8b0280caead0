//! `list`, `resource show|exists|permitted-roles`, `check` and `pubkeys show`: resources and permissions.

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, Subcommand, ValueEnum};
use conclave_common::exit::{Context, Exit, Failure};
use conclave_common::text::Text;
use conclave_domain::types::id::{Id, ResourceKind};
use reqwest::{Method, StatusCode};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::api::{Caller, ClientRequest, HttpsClient, Token, escape_segment, parse_response};
use crate::args::ids::{self, FullId};
use crate::routes::{access_caveats, id_hints, lookup};
use crate::session::{self, Session, session};
use crate::terminal::output::{self, OutputFormat};

/// Arguments of `list`.
#[derive(Debug, Args)]
pub struct ListArgs {
    /// List only resources of this kind.
    #[arg(short, long, value_parser = kinds())]
    kind: Option<String>,
    #[command(flatten)]
    filter: FolderFilter,
}

/// The words that `list` takes for a kind instead of a folder, as in `conclave list users`.
const PLURALS: [(&str, &str); 6] = [
    ("secrets", "variable"),
    ("users", "user"),
    ("groups", "group"),
    ("apps", "host"),
    ("hosts", "host"),
    ("policies", "policy"),
];

/// A [`ListFilter`] with the folder as an argument.
#[derive(Debug, Args)]
pub struct FolderFilter {
    /// List only what is below this folder, such as app/db/.
    #[arg(value_parser = ids::path_prefix, conflicts_with = "under")]
    folder: Option<String>,
    #[command(flatten)]
    options: ListFilter,
}

impl From<FolderFilter> for ListFilter {
    fn from(FolderFilter { folder, options }: FolderFilter) -> Self {
        let folder = folder.map(|path| path.trim_start_matches('/').to_owned());
        Self { under: folder.or(options.under), ..options }
    }
}

fn kinds() -> impl TypedValueParser<Value = String> {
    let listed = ResourceKind::ALL.into_iter().filter(|kind| *kind != ResourceKind::Folder);
    let names = listed.map(ResourceKind::as_str).chain(["secret"]);
    PossibleValuesParser::new(names)
        .map(|name| if name == "secret" { "variable".to_owned() } else { name })
}

/// `-o` is the offset in Conjur's command line, and the output format in most others.
#[derive(Debug, Clone, Copy)]
enum FormatOrOffset {
    Format(OutputFormat),
    Offset(u32),
}

fn format_or_offset(text: &str) -> Result<FormatOrOffset, &'static str> {
    OutputFormat::from_str(text, true)
        .map(FormatOrOffset::Format)
        .or_else(|_| text.parse().map(FormatOrOffset::Offset))
        .map_err(|_| "expected text, json, or the number of results to skip")
}

/// The options that `list`, `variable list` and `policy list` share.
#[derive(Debug, Args)]
pub(crate) struct ListFilter {
    /// Filter by full-text search.
    #[arg(short, long)]
    search: Option<String>,
    /// Filter by word prefixes in the ID or annotations.
    #[arg(short, long)]
    words: Option<String>,
    /// List only resources under this branch, such as app/db.
    #[arg(short, long, value_name = "BRANCH", value_parser = ids::without_wildcard)]
    under: Option<String>,
    /// Maximum number of results. By default, all results are listed.
    #[arg(short, long)]
    limit: Option<u32>,
    /// Number of results to skip.
    #[arg(long)]
    offset: Option<u32>,
    /// Short for --output if the value is text or json, and for --offset if it is a number.
    #[arg(short = 'o', value_name = "FORMAT|OFFSET", value_parser = format_or_offset)]
    format_or_offset: Vec<FormatOrOffset>,
    /// List the resources that are visible to this role, such as group:ops. You must be a member or owner of the role.
    #[arg(short, long, visible_alias = "acting-as")]
    role: Option<String>,
    /// Print the metadata of each resource as JSON.
    #[arg(short = 'i', long, conflicts_with = "count")]
    inspect: bool,
    /// Print only the number of results.
    #[arg(short, long)]
    count: bool,
}

/// Inspect resources.
#[derive(Debug, Subcommand)]
pub enum ResourceCommand {
    /// Show the metadata of a resource as JSON.
    Show(IdArg),
    /// Check whether a resource exists and is visible to you. Prints true or false.
    Exists(ExistsArgs),
    /// List the roles that have a privilege on a resource.
    PermittedRoles(PermittedRolesArgs),
}

/// Names a resource or role.
#[derive(Debug, Args)]
pub struct IdArg {
    /// ID in the form KIND:ID, such as host:app/web.
    pub(crate) id: String,
}

/// Arguments of `exists`.
#[derive(Debug, Args)]
pub struct ExistsArgs {
    #[command(flatten)]
    pub(crate) id: IdArg,
    #[command(flatten)]
    pub(crate) verdict: ExitCodeArgs,
}

/// The option `--exit-code`.
#[derive(Debug, Clone, Copy, Args)]
pub struct ExitCodeArgs {
    /// Exit with code 6 if the result is false.
    #[arg(short, long)]
    exit_code: bool,
}

impl ExitCodeArgs {
    /// Prints the result.
    pub(crate) fn show_result(
        self,
        output: OutputFormat,
        name: &str,
        verdict: bool,
    ) -> Result<(), Failure> {
        output.show(&json!({ name: verdict }), || verdict.to_string())?;
        if self.exit_code && !verdict {
            return Err(Failure::new(Exit::NotFound, format!("{name}: false")));
        }
        Ok(())
    }
}

/// Arguments of `resource permitted-roles`.
#[derive(Debug, Args)]
pub struct PermittedRolesArgs {
    /// ID of a secret, a folder with a trailing slash, or KIND:ID for any other resource.
    id: String,
    /// Privilege, such as read, execute or update.
    privilege: String,
}

/// Arguments of `check`.
#[derive(Debug, Args)]
pub struct CheckArgs {
    /// ID of a secret, a folder with a trailing slash, or KIND:ID for any other resource.
    id: String,
    /// Privilege, such as read, execute or update.
    privilege: String,
    /// Role to check instead of your own, such as host:app/web-01. You must be a member or owner of the role.
    #[arg(short, long)]
    role: Option<String>,
    #[command(flatten)]
    verdict: ExitCodeArgs,
}

/// Show the public keys of users.
#[derive(Debug, Subcommand)]
pub enum PubkeysCommand {
    /// Print a user's public keys, one per line.
    Show {
        /// Login name of the user.
        login: String,
    },
}

/// `conclave policy resource list`.
///
/// # Errors
/// When the server refuses.
pub async fn list(mut args: ListArgs, output: OutputFormat) -> Result<(), Failure> {
    let plural = PLURALS.iter().find(|(word, _)| args.filter.folder.as_deref() == Some(word));
    if let Some((_, kind)) = plural.filter(|_| args.kind.is_none()) {
        (args.kind, args.filter.folder) = (Some((*kind).to_owned()), None);
    }
    list_kind(args.kind.as_deref(), args.filter.into(), output).await
}

/// Lists the resources of one kind, or of all kinds.
pub(crate) async fn list_kind(
    kind: Option<&str>,
    args: ListFilter,
    output: OutputFormat,
) -> Result<(), Failure> {
    list_as(kind, args, None, output).await
}

/// Formats resources that were listed with their details.
pub(crate) type ListTable = fn(&[Value]) -> Text;

/// As [`list_kind`], with a table instead of the IDs.
pub(crate) async fn list_as(
    kind: Option<&str>,
    mut args: ListFilter,
    table: Option<ListTable>,
    mut output: OutputFormat,
) -> Result<(), Failure> {
    for option in args.format_or_offset {
        match option {
            FormatOrOffset::Format(format) => output = format,
            FormatOrOffset::Offset(offset) => args.offset = Some(offset),
        }
    }
    let (api, token) = session().await?;
    let mut path = format!("/resources/{}", escape_segment(api.account()));
    if let Some(kind) = kind {
        path.push('/');
        path.push_str(&escape_segment(kind));
    }
    let role = args.role.map(|role| FullId::parse_role(api.account(), None, &role)).transpose()?;
    let ask = ClientRequest::new(Method::GET, path)
        .query_opt("search", args.search)
        .query_opt("words", args.words)
        .query_opt("under", args.under.as_ref())
        .query_opt("acting_as", role);
    if args.count {
        let ask = ask
            .query_opt("limit", args.limit)
            .query_opt("offset", args.offset)
            .query("count", "true");
        let answer = api.send(Caller::Token(&token), ask).await?.success()?;
        return output::show_document(&answer, output, |document| document["count"].to_string());
    }
    let offset = args.offset.unwrap_or(0);
    let table = table.filter(|_| output == OutputFormat::Text && !args.inspect);
    let ask = ask.query_opt("details", table.is_some().then_some(true));
    let documents = fetch_all(&api, &token, &ask, offset, args.limit).await?;
    if let Some(table) = table.filter(|_| !documents.is_empty()) {
        output::print(table(&documents))?;
    } else if args.inspect {
        output.show(&documents, || output::pretty_json(&Value::Array(documents.clone())))?;
    } else {
        let ids: Vec<&str> =
            documents.iter().filter_map(|document| document["id"].as_str()).collect();
        output.show(&ids, || output::id_lines(&ids))?;
    }
    if let Some(branch) = args.under.filter(|_| documents.is_empty() && offset == 0) {
        let (what, remedy) = if kind == Some("variable") {
            ("secrets", "`conclave secret list` to see all secrets")
        } else {
            ("resources", "`conclave policy list` to see the branches")
        };
        output::print_note(format_args!(
            "No matching {what} are visible under {branch:?}. Run {remedy}."
        ));
    }
    if let Some(limit) = args.limit.filter(|limit| *limit as usize == documents.len()) {
        let next = offset.saturating_add(limit);
        if !fetch_all(&api, &token, &ask, next, Some(1)).await?.is_empty() {
            output::print_note(format_args!(
                "The list is truncated by --limit. Use --offset {next} for the next page."
            ));
        }
    }
    Ok(())
}

/// A variable in a list.
#[derive(Deserialize)]
pub(crate) struct ListedVariable {
    pub(crate) id: Id,
    /// The policy that declares it.
    pub(crate) policy: Option<String>,
}

/// All visible variables at any depth below a path.
pub(crate) async fn variables_under(
    session: &Session,
    path: Option<&str>,
) -> Result<Vec<ListedVariable>, Failure> {
    let route = format!("/resources/{}/variable", escape_segment(session.api.account()));
    let request = ClientRequest::new(Method::GET, route).query_opt("under", path);
    let documents = fetch_all(&session.api, &session.token, &request, 0, None).await?;
    serde_json::from_value(Value::Array(documents))
        .context(Exit::Failed, "invalid response from the server")
}

/// Page size for long lists. Servers with a lower limit still accept exactly this number.
const PAGE_SIZE: u32 = 10_000;
/// Up to this limit a single request is used; servers may refuse larger limits other than the page size.
const SINGLE_REQUEST_MAX: u32 = 1_000;
/// Attempts to read a consistent list while resources are added or deleted.
const ATTEMPTS_MAX: u32 = 5;

/// Lists up to `limit` resources (by default all) from an offset on, in several pages if necessary.
pub(crate) async fn fetch_all(
    api: &HttpsClient,
    token: &Token,
    ask: &ClientRequest,
    offset: u32,
    limit: Option<u32>,
) -> Result<Vec<Value>, Failure> {
    let page = async |limit: u32, offset: u32| -> Result<Vec<Value>, Failure> {
        let ask = ask.clone().query("limit", &limit.to_string());
        let ask = ask.query_opt("offset", (offset > 0).then_some(offset));
        let answer = api.send(Caller::Token(token), ask).await?.success()?;
        parse_response(&answer)
    };
    if let Some(limit) = limit.filter(|limit| *limit <= SINGLE_REQUEST_MAX) {
        return page(limit, offset).await;
    }
    let max_count = limit.map_or(usize::MAX, |limit| limit as usize);
    for _ in 0..ATTEMPTS_MAX {
        let mut found = page(PAGE_SIZE, offset).await?;
        let mut is_whole = true;
        let mut is_last = found.len() < PAGE_SIZE as usize;
        while !is_last && is_whole && found.len() < max_count {
            // Pages overlap by one resource, to detect changes between the requests.
            let so_far = u32::try_from(found.len()).unwrap_or(u32::MAX);
            let next = page(PAGE_SIZE, offset.saturating_add(so_far - 1)).await?;
            is_last = next.len() < PAGE_SIZE as usize;
            is_whole = next.first().map(|one| &one["id"]) == found.last().map(|one| &one["id"]);
            found.extend(next.into_iter().skip(1));
        }
        if is_whole {
            found.truncate(max_count);
            return Ok(found);
        }
    }
    Err(Failure::new(
        Exit::Unavailable,
        "the resources kept changing while they were being listed; try again, or \
         narrow the list with --kind or --search",
    ))
}

/// `conclave policy resource …`.
///
/// # Errors
/// When the server refuses.
pub async fn resource(command: ResourceCommand, output: OutputFormat) -> Result<(), Failure> {
    let path = |account: &str, id: &str| -> Result<String, Failure> {
        Ok(format!("/resources/{}", FullId::parse_resource(account, id)?.path()))
    };
    match command {
        ResourceCommand::Show(IdArg { id }) => {
            let answer = session::get(|api| path(api.account(), &id)).await?;
            output::show_document(&answer, output, output::pretty_json)
        }
        ResourceCommand::Exists(args) => {
            let session = Session::open().await?;
            let id = FullId::parse_resource(session.api.account(), &args.id.id)?;
            args.verdict.show_result(output, "exists", lookup::exists(&session, &id).await?)
        }
        ResourceCommand::PermittedRoles(args) => {
            let answer = session::send(|api| {
                Ok(ClientRequest::new(Method::GET, path(api.account(), &args.id)?)
                    .query("permitted_roles", "true")
                    .query("privilege", &args.privilege))
            })
            .await?
            .success()?;
            output::show_document(&answer, output, output::sorted_lines)
        }
    }
}

/// `conclave policy check-access`.
///
/// # Errors
/// When the server refuses the request.
pub async fn check(args: CheckArgs, output: OutputFormat) -> Result<(), Failure> {
    let session = Session::open().await?;
    let account = session.api.account();
    let id = FullId::parse_resource(account, &args.id)?;
    let role = match &args.role {
        Some(name) if !name.contains(':') => Some(lookup::role(&session, name).await?.to_text()),
        Some(role) => Some(FullId::parse_role(account, None, role)?.to_string()),
        None => None,
    };
    let request = ClientRequest::new(Method::GET, format!("/resources/{}", id.path()))
        .query("check", "true")
        .query("privilege", &args.privilege)
        .query_opt("role", role.as_ref());
    let answer = session.api.send(Caller::Token(&session.token), request).await?;
    let allowed = match answer.status {
        StatusCode::NOT_FOUND | StatusCode::FORBIDDEN => false,
        _ => answer.success().map(|_| true)?,
    };
    if !allowed
        && !args.id.contains(':')
        && let Ok(id) = ids::resource_or_folder(account, &args.id)
        && let Some(folder) = id_hints::intended(&session, &id).await
    {
        output::print_note(format_args!("To check the folder, specify {}.", ids::short(&folder)));
    }
    if !allowed && role.is_some() {
        access_caveats::note_for_denied_check(&session, &id, &args.privilege).await;
    }
    args.verdict.show_result(output, "allowed", allowed)
}

/// `conclave user pubkeys`.
///
/// # Errors
/// When no server answers.
pub async fn pubkeys(command: PubkeysCommand, output: OutputFormat) -> Result<(), Failure> {
    let PubkeysCommand::Show { login } = command;
    let api = session::anonymous()?;
    let id = FullId::parse(api.account(), Some("user"), &login)?;
    let ask = ClientRequest::new(Method::GET, format!("/public_keys/{}", id.path()));
    let answer = api.send(Caller::Anonymous, ask).await?.success()?;
    let text = String::from_utf8_lossy(&answer);
    let keys: Vec<&str> = text.lines().filter(|line| !line.is_empty()).collect();
    output.show(&keys, || Text::lines(&keys))
}
