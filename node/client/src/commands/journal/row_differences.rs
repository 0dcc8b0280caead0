//! The text form of changes to policy records.

use conclave_api_types::journal::{RowAttributes, RowDifference};
use conclave_api_types::undo::SkippedRow;
use conclave_common::text::Text;

use crate::args::ids::without_account;
use crate::routes::dry_run;

pub(crate) fn table(rows: &[RowDifference]) -> Text {
    let cells = |row: &RowDifference| {
        vec![
            row.change.clone(),
            row.kind.clone(),
            without_account(&row.id).to_owned(),
            details(row),
        ]
    };
    dry_run::table(&["CHANGE", "TYPE", "RESOURCE", "DETAILS"], rows.iter().map(cells).collect())
}

/// The rows that an undo leaves out.
pub(crate) fn skipped(rows: &[SkippedRow]) -> Text {
    let cells = |SkippedRow { row, message, .. }: &SkippedRow| {
        vec![row.kind.clone(), without_account(&row.id).to_owned(), details(row), message.clone()]
    };
    dry_run::table(&["TYPE", "RESOURCE", "DETAILS", "REASON"], rows.iter().map(cells).collect())
}

fn details(row: &RowDifference) -> String {
    let key = match (&row.name, row.role.as_deref().map(|role| relative(role, row))) {
        (Some(privilege), Some(role)) => Some(format!("{privilege} for {role}")),
        (None, Some(member)) => Some(format!("member {member}")),
        (name, None) => name.clone(),
    };
    let [before, after] =
        [&row.before, &row.after].map(|side| side.as_ref().map(|side| attributes(side, row)));
    let mut parts = Vec::from_iter(key);
    if let (Some(before), Some(after)) = (&before, &after) {
        for ((label, old), (_, new)) in before.iter().zip(after).filter(|(old, new)| old != new) {
            let [old, new] = [old, new].map(|value| value.as_deref().unwrap_or("none"));
            parts.push(format!("{label} {old} -> {new}"));
        }
    } else {
        let side = before.or(after).into_iter().flatten();
        parts.extend(side.filter_map(|(label, value)| Some(format!("{label} {}", value?))));
    }
    parts.join(", ")
}

fn attributes(side: &RowAttributes, row: &RowDifference) -> [(&'static str, Option<String>); 6] {
    let id = |id: &String| relative(id, row).to_owned();
    let networks = side.restricted_to.as_ref().filter(|networks| !networks.is_empty());
    [
        ("owner", side.owner.as_ref().map(id)),
        ("option", (side.admin_option == Some(true)).then(|| "admin".to_owned())),
        ("until", side.expires_at.clone()),
        ("value", side.value.as_ref().map(|value| format!("\"{value}\""))),
        ("network restriction", networks.map(|networks| networks.join(" "))),
        ("declared in", side.policy.as_ref().map(id)),
    ]
}

/// A role of another account keeps its account, so that it is not taken for a local one.
fn relative<'a>(id: &'a str, row: &RowDifference) -> &'a str {
    if id.split(':').next() == row.id.split(':').next() { without_account(id) } else { id }
}
