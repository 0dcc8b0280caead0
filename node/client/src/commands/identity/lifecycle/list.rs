//! `user list`, `group list` and `app list`.

use clap::Args;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_common::text::Text;
use conclave_domain::types::id::ResourceKind;
use conclave_policy::edit::relative_path;
use reqwest::Method;

use super::noun;
use super::record::{Document, Record};
use crate::api::{ClientRequest, escape_segment};
use crate::args::ids;
use crate::commands::resources::fetch_all;
use crate::routes::dry_run;
use crate::session::Session;
use crate::terminal::output::{OutputFormat, print_note};

/// Arguments of `list`.
#[derive(Debug, Args)]
pub struct ListArgs {
    /// List only those in this folder or policy branch, such as shop.
    #[arg(value_parser = ids::path_prefix)]
    folder: Option<String>,
    /// List only those whose name or annotations have words that begin with these.
    #[arg(short, long, value_name = "WORDS")]
    search: Option<String>,
}

pub(crate) async fn list(
    kind: ResourceKind,
    args: ListArgs,
    output: OutputFormat,
) -> Result<(), Failure> {
    let session = Session::open().await?;
    let account = session.api.account();
    let parse = |text: &str| {
        ids::resource_or_folder(account, &format!("folder:{}", text.trim_matches('/')))
    };
    let folder = args.folder.as_deref().filter(|text| *text != "/").map(parse).transpose()?;
    let path = folder.as_ref().map(|folder| folder.identifier().to_owned());
    // The name of a user ends with the path.
    let is_user = kind == ResourceKind::User;
    let route = format!("/resources/{}/{kind}", escape_segment(account));
    let request = ClientRequest::new(Method::GET, route)
        .query_opt("words", args.search.as_ref())
        .query_opt("under", path.as_ref().filter(|_| !is_user));
    let mut records = Vec::new();
    for document in fetch_all(&session.api, &session.token, &request, 0, None).await? {
        let document: Document = serde_json::from_value(document)
            .context(Exit::Failed, "invalid response from the server")?;
        records.push(Record::from(document));
    }
    if let Some(path) = path.as_deref().filter(|_| is_user) {
        records.retain(|record| relative_path(kind, &record.name, path).is_some());
    }
    if records.is_empty() {
        let matching = if args.search.is_some() { "matching " } else { "" };
        let place = path.map_or_default(|path| format!(" in {path}/"));
        print_note(format_args!("No {matching}{}s{place} are visible to you.", noun(kind)));
    }
    output.show(&records, || table(&records))
}

fn table(records: &[Record]) -> Text {
    let Some(first) = records.first() else { return Text::default() };
    let state = first.state.map(|_| "STATE");
    let head = [Some("NAME"), state, Some("POLICY"), Some("CREATED"), Some("DESCRIPTION")];
    let row = |record: &Record| {
        let date = record.created_at.split('T').next().map(str::to_owned);
        let cells = [
            Some(record.name.clone()),
            record.state.map(str::to_owned),
            Some(record.branch()),
            date,
            record.description.clone(),
        ];
        cells.into_iter().flatten().collect()
    };
    let head: Vec<_> = head.into_iter().flatten().collect();
    dry_run::table(&head, records.iter().map(row).collect())
}
