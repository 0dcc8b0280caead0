//! `conclave review`: each user and host, with its last login and the permits that it has not used.

mod rows;

use std::time::Duration;

use clap::{Args, ValueEnum};
use conclave_api_types::review::ReviewPage;
use conclave_common::exit::{Exit, Failure};
use conclave_common::text::Text;
use reqwest::Method;
use serde::Serialize;

use crate::api::{Caller, ClientRequest, escape_segment, parse_response};
use crate::args::times;
use crate::session::Session;
use crate::terminal::csv::print_csv;
use crate::terminal::output::{OutputFormat, print_note};
use crate::terminal::progress::Progress;

const PERIOD_MAX: Duration = Duration::from_hours(3650 * 24);
/// Each node behind the address reads the trail once, and again if other requests have displaced its progress.
const STARTS_MAX: usize = 50;

/// Arguments of `review`.
#[derive(Debug, Args)]
pub struct ReviewArgs {
    /// List the permits that have not been used for this long, such as 30d or 12h.
    #[arg(long, value_name = "DURATION", default_value = "90d", value_parser = period)]
    unused_for: Duration,
    /// Output format. The default is a table.
    #[arg(long, value_name = "FORMAT")]
    format: Option<Format>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Format {
    Table,
    Json,
    Csv,
}

fn period(text: &str) -> Result<Duration, String> {
    let period = times::duration(text)?;
    if (Duration::from_secs(1)..=PERIOD_MAX).contains(&period) {
        Ok(period)
    } else {
        Err("expected a duration from 1s to 3650d".to_owned())
    }
}

/// The JSON output.
#[derive(Serialize)]
struct Report<'a, Roles> {
    since: &'a str,
    complete_since: &'a str,
    late_members: usize,
    roles: &'a Roles,
}

/// `conclave review`.
///
/// # Errors
/// When the server refuses.
pub async fn review(args: ReviewArgs, output: OutputFormat) -> Result<(), Failure> {
    let output = match (args.format, output) {
        (Some(Format::Table | Format::Csv), OutputFormat::Json) => {
            let message = "--format contradicts the JSON output option; remove one of them";
            return Err(Failure::new(Exit::Usage, message));
        }
        (Some(Format::Json), _) => OutputFormat::Json,
        (_, output) => output,
    };
    let review = read_all(args.unused_for).await?;
    print_note(notes(&review));
    let ReviewPage { since, complete_since, late_members, roles, .. } = &review;
    if args.format == Some(Format::Csv) {
        return print_csv(&rows::for_csv(roles));
    }
    let report = Report { since, complete_since, late_members: *late_members, roles };
    output.show(&report, || rows::tables(roles))
}

/// All pages as one.
async fn read_all(period: Duration) -> Result<ReviewPage, Failure> {
    let mut session = Session::open().await?;
    let path = format!("/review/{}", escape_segment(session.api.account()));
    let request =
        ClientRequest::new(Method::GET, path).query("unused_for", &period.as_secs().to_string());
    let (mut review, mut progress) = (ReviewPage::default(), None);
    let (mut first_section, mut starts) = (None, 0);
    loop {
        session.renew().await?;
        let request = request.clone().query_opt("cursor", review.next.as_ref());
        let response = session.api.send(Caller::Token(&session.token), request).await?;
        let mut page: ReviewPage = parse_response(&response.success().map_err(explain)?)?;
        let is_start = page.records_read <= *first_section.get_or_insert(page.records_read);
        starts += usize::from(is_start && page.records_read < page.record_count);
        if starts > STARTS_MAX {
            let message = "the server keeps discarding the progress of the review; try again when no \
                           other review is running";
            return Err(Failure::new(Exit::Unavailable, message));
        }
        if page.records_read < page.record_count || progress.is_some() {
            let count = |records: u64| usize::try_from(records).unwrap_or(usize::MAX);
            // Another node behind the same address may not have read as far.
            page.records_read = page.records_read.max(review.records_read);
            progress
                .get_or_insert_with(|| {
                    Progress::new("Reading audit records:", count(page.record_count))
                })
                .advance(count(page.records_read - review.records_read));
        }
        review.roles.append(&mut page.roles);
        review = ReviewPage { roles: review.roles, ..page };
        if review.next.is_none() {
            progress.iter_mut().for_each(Progress::finish);
            return Ok(review);
        }
    }
}

fn explain(failure: Failure) -> Failure {
    if matches!(failure.exit, Exit::Forbidden | Exit::NotFound) {
        let message = "you lack the read privilege on webservice:conjur/audit, or the server is older \
                       than release 0.3.0; ask an administrator to grant the privilege";
        Failure::new(failure.exit, message)
    } else {
        failure
    }
}

fn notes(review: &ReviewPage) -> Text {
    let ReviewPage { since, complete_since, late_members, .. } = review;
    let mut notes =
        vec![format!("A permit counts as unused if it has not been used since {since}.")];
    if complete_since > since {
        notes.push(format!(
            "Warning: the audit trail is complete only since {complete_since}, so no permit is reported as \
             unused. To review the time since then, specify a shorter --unused-for."
        ));
    }
    if *late_members > 0 {
        notes.push(format!(
            "Warning: the audit records of {late_members} of the cluster's members may not have arrived, so no \
             permit is reported as unused. Check `conclave cluster status`, and repeat the review."
        ));
    }
    Text::lines(notes)
}
