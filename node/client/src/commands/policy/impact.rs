//! Names what a load deletes and restores, and asks whether to go on.

use conclave_api_types::policies::{AccessItem, LoadImpact};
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
    let impact = of(preview).unwrap_or_default();
    let listed = || impact.deleted_roles.iter().chain(&impact.deleted_secrets);
    // Release 0.2.0 reports no impact, and webservices are not a part of it.
    let has_other_deletions = dry_run::deleted(preview).len() > listed().count();
    if impact != LoadImpact::default() {
        let title = Text::line(format_args!("Replacing policy '{branch}' has these effects:"));
        print_note(title.then(describe(&impact, false)));
    } else if !has_other_deletions {
        return Ok(());
    }
    if has_other_deletions {
        print_note(dry_run::deletions(preview));
    }
    input::confirm_yes(false)
}

/// The impact in the response to a load or dry run.
pub(super) fn of(response: &Value) -> Option<LoadImpact> {
    LoadImpact::deserialize(&response["impact"]).ok()
}

pub(super) fn describe(impact: &LoadImpact, is_done: bool) -> Text {
    let [deletes, removes, restores] = if is_done {
        ["Deleted", "Removed", "Restored"]
    } else {
        ["Deletes", "Removes", "Restores"]
    };
    let lines = |items: &[AccessItem]| items.iter().map(line).collect();
    let labels = |ids: &[String]| ids.iter().map(|id| label(id)).collect::<Vec<_>>();
    let sections = [
        (format!("{deletes} these roles, with their credentials:"), labels(&impact.deleted_roles)),
        (format!("{deletes} these secrets, with their values:"), labels(&impact.deleted_secrets)),
        (format!("{removes} this access:"), lines(&impact.removed_access)),
        (
            format!("{restores} these roles, which had been deleted:"),
            labels(&impact.restored_roles),
        ),
        (
            format!("{restores} this access, which had been removed:"),
            lines(&impact.restored_access),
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
        text = text.then("The history of this policy is incomplete, so the file may restore other access that was removed.");
    }
    text
}

fn line(access: &AccessItem) -> String {
    let (role, resource) = (label(&access.role), label(&access.resource));
    let what = if access.privileges.is_empty() {
        format!("membership in {resource}")
    } else {
        format!("{} on {resource}", access.privileges.join(", "))
    };
    let change = access.removed_by.map(|index| format!(" (removed by change {index})"));
    format!("{role}: {what}{}", change.unwrap_or_default())
}
