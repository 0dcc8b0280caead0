//! `conclave policy diff`: the net differences between two moments.

use clap::Args;
use conclave_api_types::journal::Diff;
use conclave_common::exit::{Exit, Failure};
use conclave_common::text::Text;
use reqwest::Method;

use super::row_differences;
use crate::api::{Caller, ClientRequest, escape_segment, parse_response};
use crate::args::ids::without_account;
use crate::args::times;
use crate::routes::dry_run;
use crate::session::Session;
use crate::terminal::output::{OutputFormat, print_note};

const PAGE: usize = 5000;

/// Arguments of `diff`.
#[derive(Debug, Args)]
pub struct DiffArgs {
    /// Compare only the resources at or below this path, such as app/db/.
    #[arg(value_parser = crate::args::ids::path_prefix, conflicts_with = "prefix")]
    folder: Option<String>,
    /// Start of the period: a duration before now (7d), a date, an RFC 3339 timestamp or a log index.
    #[arg(long, value_name = "TIME", value_parser = times::moment)]
    from: String,
    /// End of the period, in the same formats as --from. Defaults to now.
    #[arg(long, value_name = "TIME", value_parser = times::moment)]
    to: Option<String>,
    /// Same as the FOLDER argument.
    #[arg(long, value_name = "PATH", value_parser = crate::args::ids::path_prefix)]
    prefix: Option<String>,
}

/// `conclave policy diff`.
///
/// # Errors
/// When the server refuses.
pub async fn diff(args: DiffArgs, output: OutputFormat) -> Result<(), Failure> {
    let session = Session::open().await?;
    let mut diff = page(&session, &args, 0).await?;
    // The indexes keep later pages consistent with the first.
    let args = DiffArgs { from: diff.from.to_string(), to: Some(diff.to.to_string()), ..args };
    for offset in (PAGE..diff.count.max(diff.variable_count)).step_by(PAGE) {
        let next = page(&session, &args, offset).await?;
        if next.variable_count != diff.variable_count {
            return Err(Failure::new(
                Exit::Unavailable,
                "part of the history expired during the comparison; run the command again",
            ));
        }
        diff.rows.extend(next.rows);
        diff.variables.extend(next.variables);
    }
    output.show(&diff, || text(&diff))?;
    if diff.variables_after > diff.from {
        print_note(format_args!(
            "New versions up to index {} are not listed because their history has expired.",
            diff.variables_after
        ));
    }
    Ok(())
}

async fn page(session: &Session, args: &DiffArgs, offset: usize) -> Result<Diff, Failure> {
    let path = format!("/diff/{}", escape_segment(session.api.account()));
    let request = ClientRequest::new(Method::GET, path)
        .query("from", &args.from)
        .query_opt("to", args.to.as_ref())
        .query_opt("prefix", args.folder.as_ref().or(args.prefix.as_ref()))
        .query("limit", &PAGE.to_string())
        .query("offset", &offset.to_string());
    parse_response(&session.api.send(Caller::Token(&session.token), request).await?.success()?)
}

fn text(diff: &Diff) -> Text {
    let period = format!("between index {} and index {}", diff.from, diff.to);
    let text = if diff.rows.is_empty() {
        Text::line(format!("No policy differences {period}."))
    } else {
        Text::line(format!("Differences {period}:"))
            .then("")
            .then(row_differences::table(&diff.rows))
    };
    if diff.variables.is_empty() {
        return text;
    }
    let rows = diff.variables.iter().map(|new| {
        vec![without_account(&new.id).to_owned(), new.count.to_string(), new.latest.to_string()]
    });
    text.then("").then(dry_run::table(&["VARIABLE", "NEW VERSIONS", "LATEST"], rows.collect()))
}
