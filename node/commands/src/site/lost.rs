//! `conclave cluster site lost`: lists the changes that a promotion has lost.

use conclave_client::terminal::output::{OutputFormat, print_note};
use conclave_common::exit::{Exit, Failure};
use conclave_common::text::Text;
use conclave_operations::ListLostChanges;
use conclave_operations::lost::{LostChange, LostReport, TOKEN_REVOKED};

use crate::connection::config_arg::ConfigArg;
use crate::connection::send;
use crate::history::entry_text;

pub(crate) async fn lost(config: &ConfigArg, output: OutputFormat) -> Result<(), Failure> {
    let report = send(config, &ListLostChanges {}).await?;
    output.show(&report, || report_text(&report))?;
    for warning in &report.warnings {
        print_note(format_args!("warning: {warning}"));
    }
    if report.withheld > 0 {
        print_note(format_args!(
            "warning: {} changes are not shown in full; to see those of all accounts, run this command \
             on a node, or as a role that can read conjur/audit in an account of api.operator_accounts",
            report.withheld
        ));
    }
    if report.missing.is_empty() {
        return Ok(());
    }
    let missing = report.missing.iter().map(|list| format!("  {}: {}", list.name, list.reason));
    let text = Text::line(
        "the list may be incomplete, because these members did not report their changes:",
    )
    .then(Text::lines(missing))
    .then("Check `conclave cluster site status` and their logs, and then run this command again.");
    Err(Failure::with_text(Exit::Unavailable, &text))
}

fn report_text(report: &LostReport) -> Text {
    let summary = match (&report.promoted_at, report.changes.len()) {
        (None, 0) => Text::line("This node has no record of a promotion."),
        (_, 0) if report.withheld > 0 => Text::line("None of the lost changes is visible to you."),
        (_, 0) => Text::line("The members that responded have no record of lost changes."),
        (_, count) => Text::line(format_args!("Lost changes: {count}")).then("The list includes earlier promotions. The version numbers of lost values may have been reused.")
.then(format_args!("Backups of the replaced data are in the `lost` subdirectory of the data directory on: {}", report.saved_by.join(", "))),
    };
    let sections = report.changes.chunk_by(|one, next| one.is_revocation == next.is_revocation);
    sections.fold(summary, |text, changes| {
        let heading = if changes[0].is_revocation {
            "Revocations (apply these again first):"
        } else {
            "Changes other than revocations:"
        };
        changes.iter().map(change_text).fold(text.then("").then(heading), Text::then)
    })
}

fn change_text(change: &LostChange) -> Text {
    let doubt = if change.is_committed { "" } else { " (not known to be committed)" };
    let text = entry_text(&change.entry, &format!(" (not in timeline {}){doubt}", change.timeline));
    if change.entry.events.iter().all(|event| event.event != TOKEN_REVOKED) {
        return text;
    }
    text.then(
        "  This token or session is valid again. To end it, rotate the API key of its role with",
    )
    .then("  `conclave user rotate-api-key ID` or `conclave app rotate-api-key ID`.")
}
