//! `secret list|show|versions`: what is known about secrets, without their values.

use std::io::IsTerminal;

use clap::Args;
use conclave_api_types::time;
use conclave_common::exit::{Exit, Failure};
use conclave_common::text::Text;
use conclave_domain::types::id::{Id, ResourceKind};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::args::ids::{RequiredId, without_account};
use crate::commands::folders::route;
use crate::commands::resources::{FolderFilter, ListTable, list_as};
use crate::routes::lookup::{self, SecretVersion};
use crate::routes::{dry_run, id_hints};
use crate::session::Session;
use crate::terminal::output::{OutputFormat, print_note, shell_word, show_typed};

/// Arguments of `secret show` and `secret versions`.
#[derive(Debug, Args)]
pub struct ShowSecretArgs {
    #[command(flatten)]
    id: RequiredId,
}

#[derive(Deserialize)]
struct Secret {
    id: Id,
    created_at: String,
    owner: String,
    policy: Option<String>,
    annotations: Vec<Annotation>,
    #[serde(default)]
    secrets: Vec<SecretVersion>,
    #[serde(default)]
    privileges: Vec<String>,
}

#[derive(Deserialize)]
struct Annotation {
    name: String,
    value: String,
}

impl Secret {
    /// The number of the current version and its time.
    fn current(&self) -> [String; 2] {
        let Some(current) = self.secrets.last() else { return ["-", "-"].map(str::to_owned) };
        let state = loss(current).map_or_default(|state| format!(" ({state})"));
        [format!("{}{state}", current.version), time_cell(current.created_at.as_deref())]
    }
}

pub(crate) async fn list(filter: FolderFilter, output: OutputFormat) -> Result<(), Failure> {
    let table = std::io::stdout().is_terminal().then_some::<ListTable>(table);
    list_as(Some("variable"), filter.into(), table, output).await
}

fn table(documents: &[Value]) -> Text {
    let row = |secret: Secret| {
        let [version, updated] = secret.current();
        vec![secret.id.identifier().to_owned(), version, updated]
    };
    let secrets = documents.iter().filter_map(|document| Secret::deserialize(document).ok());
    dry_run::table(&["ID", "VERSION", "UPDATED"], secrets.map(row).collect())
}

pub(crate) async fn show(args: ShowSecretArgs, output: OutputFormat) -> Result<(), Failure> {
    show_typed(&find(&args).await?, output, |secret: Secret| {
        let [version, updated] = secret.current();
        let policy = secret.policy.as_deref().map_or("-", without_account);
        let facts = [
            ("ID", secret.id.identifier().to_owned()),
            ("Version", version),
            ("Updated", updated),
            ("Created", time_cell(Some(&secret.created_at))),
            ("Owner", without_account(&secret.owner).to_owned()),
            ("Declared in", policy.to_owned()),
            ("Your privileges", secret.privileges.join(", ")),
        ];
        let text = Text::table(&facts.map(|(label, value)| vec![format!("{label}:"), value]));
        if secret.annotations.is_empty() {
            return text;
        }
        let rows = secret.annotations.into_iter().map(|one| vec![one.name, one.value]);
        text.then("").then(dry_run::table(&["ANNOTATION", "VALUE"], rows.collect()))
    })
}

pub(crate) async fn versions(args: ShowSecretArgs, output: OutputFormat) -> Result<(), Failure> {
    let document = find(&args).await?;
    let secret = Secret::deserialize(&document)
        .map_err(|_| Failure::new(Exit::Failed, "invalid response from the server"))?;
    let (mut documents, mut rows) = (Vec::new(), Vec::new());
    for (age, one) in secret.secrets.iter().rev().enumerate() {
        let state = loss(one).unwrap_or(if age == 0 { "current" } else { "available" });
        documents
            .push(json!({ "version": one.version, "created_at": one.created_at, "state": state }));
        let created = time_cell(one.created_at.as_deref());
        rows.push(vec![one.version.to_string(), created, state.to_owned()]);
    }
    if rows.is_empty() {
        print_note(format_args!("{} has no stored value.", secret.id.identifier()));
        return output.show(&documents, Text::default);
    }
    output.show(&documents, || dry_run::table(&["VERSION", "CREATED", "STATE"], rows))
}

async fn find(args: &ShowSecretArgs) -> Result<Value, Failure> {
    let (session, text) = (Session::open().await?, args.id.text());
    let id = route::secret_or_folder(&session, text).await?;
    let listing = |folder: &str| format!("conclave secret list {folder}");
    if id.kind() == ResourceKind::Folder {
        let remedy = listing(&shell_word(text));
        let message = format!("{text} is a folder; to see its secrets, run `{remedy}`");
        return Err(Failure::new(Exit::Usage, message));
    }
    match lookup::details(&session, &id).await? {
        Some(document) => Ok(document),
        None => Err(id_hints::explain(&session, lookup::not_found(&id), text, listing).await),
    }
}

/// Why a version has no value.
fn loss(version: &SecretVersion) -> Option<&'static str> {
    version.destroyed.then_some("destroyed").or(version.deleted.then_some("deleted"))
}

fn time_cell(text: Option<&str>) -> String {
    text.and_then(time::parse_iso8601).map_or_else(|| "-".to_owned(), time::whole_seconds)
}
