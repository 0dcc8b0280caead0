//! Names the roles and secrets that a load deletes and the access that it restores, and asks whether to go on.

use conclave_api_types::policies::{LoadImpact, RestoredAccess};
use conclave_common::exit::Failure;
use conclave_common::text::Text;
use serde::Deserialize;
use serde_json::Value;

use crate::args::ids::label;
use crate::routes::dry_run;
use crate::terminal::input;
use crate::terminal::output::print_note;

/// Asks before a replacement that deletes anything or restores access.
pub(super) fn confirm(branch: &str, preview: &Value) -> Result<(), Failure> {
    let text = match of(preview) {
        Some(impact) => Text::line(format_args!("Replacing policy '{branch}' has these effects:"))
            .then(describe(&impact, false)),
        // Release 0.2.0 reports no impact, and webservices are not a part of it.
        None if !dry_run::deleted(preview).is_empty() => dry_run::deletions(preview),
        None => return Ok(()),
    };
    print_note(text);
    input::confirm_yes(false)
}

/// The impact in the response to a load or dry run.
pub(super) fn of(response: &Value) -> Option<LoadImpact> {
    LoadImpact::deserialize(&response["impact"]).ok()
}

pub(super) fn describe(impact: &LoadImpact, is_done: bool) -> Text {
    let (deletes, restores) =
        if is_done { ("Deleted", "Restored") } else { ("Deletes", "Restores") };
    let labels = |ids: &[String]| ids.iter().map(|id| label(id)).collect::<Vec<_>>();
    let sections = [
        (format!("{deletes} these roles, with their credentials:"), labels(&impact.deleted_roles)),
        (format!("{deletes} these secrets, with their values:"), labels(&impact.deleted_secrets)),
        (
            format!("{restores} this access, which had been removed:"),
            impact.restored_access.iter().map(restored).collect(),
        ),
    ];
    let mut text = Text::default();
    for (title, items) in sections.into_iter().filter(|(_, items)| !items.is_empty()) {
        text = text.then(title).then(Text::lines(items.iter().map(|item| format!("  {item}"))));
    }
    if impact.unlisted > 0 {
        text = text.then(format!("Further items that are not listed: {}", impact.unlisted));
    }
    if impact.is_incomplete {
        text = text.then("The history is too long to search, so more access may be restored.");
    }
    text
}

fn restored(access: &RestoredAccess) -> String {
    let (role, resource) = (label(&access.role), label(&access.resource));
    let what = if access.privileges.is_empty() {
        format!("membership in {resource}")
    } else {
        format!("{} on {resource}", access.privileges.join(", "))
    };
    let change = access.removed_by.map(|index| format!(" (removed by change {index})"));
    format!("{role}: {what}{}", change.unwrap_or_default())
}
