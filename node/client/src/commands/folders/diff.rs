//! `variable diff`: compares two folders key by key, without showing values.

use clap::Args;
use conclave_api_types::folders::{FolderDiff, KeyCell};
use conclave_common::exit::{Exit, Failure};
use conclave_common::text::Text;
use reqwest::Method;
use serde::Serialize;
use serde_json::json;

use super::change::tally;
use super::route;
use crate::api::parse_response;
use crate::routes::dry_run;
use crate::session::Session;
use crate::terminal::output::{OutputFormat, print_note};

/// Arguments of `variable diff`.
#[derive(Debug, Args)]
pub struct DiffFoldersArgs {
    /// First folder, such as shop/dev.
    #[arg(value_name = "A")]
    first: String,
    /// Second folder, such as shop/prod.
    #[arg(value_name = "B")]
    second: String,
    /// Exit with code 6 unless all keys are equal.
    #[arg(short, long)]
    exit_code: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Status {
    Missing,
    Equal,
    Different,
    NotComparable,
}

impl Status {
    fn of(cells: &[KeyCell]) -> Self {
        match cells {
            [first, second] if first.is_present && second.is_present => {
                match first.value_group.zip(second.value_group) {
                    Some((first, second)) if first == second => Self::Equal,
                    Some(_) => Self::Different,
                    None => Self::NotComparable,
                }
            }
            _ => Self::Missing,
        }
    }

    fn label(self) -> &'static str {
        match self {
            Self::Missing => "missing",
            Self::Equal => "equal",
            Self::Different => "different",
            Self::NotComparable => "not comparable",
        }
    }
}

#[derive(Serialize)]
struct Row<'a> {
    name: &'a str,
    status: Status,
    missing_in: Vec<&'a str>,
}

pub(crate) async fn diff(args: DiffFoldersArgs, output: OutputFormat) -> Result<(), Failure> {
    let session = Session::open().await?;
    let first = route::parse(&session, &args.first)?;
    let second = route::parse(&session, &args.second)?;
    let request =
        route::request(Method::GET, "folder-diffs", &first).query("with", second.identifier());
    let diff: FolderDiff =
        parse_response(&route::send(&session, &first, request).await?.success()?)?;
    let has_secrets = |column: usize| {
        diff.keys.iter().any(|key| key.cells.get(column).is_some_and(|cell| cell.is_present))
    };
    if !has_secrets(0) {
        return Err(route::no_secrets(&first));
    }
    // A new environment is empty, and its owner wants to know what it lacks.
    if !has_secrets(1) {
        print_note(format_args!("Warning: {}", route::no_secrets(&second)));
    }
    let rows = rows(&diff);
    output.show(&json!({ "folders": diff.folders, "keys": rows }), || text(&rows))?;
    if args.exit_code && rows.iter().any(|row| row.status != Status::Equal) {
        return Err(Failure::new(Exit::NotFound, "not all keys are equal"));
    }
    Ok(())
}

fn rows(diff: &FolderDiff) -> Vec<Row<'_>> {
    let rows = diff.keys.iter().map(|key| {
        let absent = diff.folders.iter().zip(&key.cells).filter(|(_, cell)| !cell.is_present);
        let missing_in = absent.map(|(path, _)| path.as_str()).collect();
        Row { name: &key.name, status: Status::of(&key.cells), missing_in }
    });
    rows.collect()
}

fn text(rows: &[Row<'_>]) -> Text {
    let cells = |row: &Row<'_>| {
        let status = match row.missing_in[..] {
            [] => row.status.label().to_owned(),
            [path] => format!("missing in {path}/"),
            _ => "missing in both".to_owned(),
        };
        vec![row.name.to_owned(), status]
    };
    let text = dry_run::table(&["KEY", "STATUS"], rows.iter().map(cells).collect())
        .then("")
        .then(format!("{}.", tally(rows.iter().map(|row| row.status.label()))));
    if rows.iter().all(|row| row.status != Status::NotComparable) {
        return text;
    }
    text.then("Only static secrets on which you have the execute privilege can be compared.")
}
