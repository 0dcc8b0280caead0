//! Reads the copy back, and compares it with what was read from the source.

use super::conjur;
use super::contents::{Contents, LocalId};
use crate::client::import::values::ValueEntry;
use crate::client::session::Session;
use crate::exit::Failure;

/// What of the source is missing or different in the copy. The copy may have more.
pub(super) async fn differences(
    session: &mut Session,
    source: &Contents,
    values: &[ValueEntry],
) -> Result<Vec<String>, Failure> {
    let copy = conjur::read_without_values(session).await?;
    let mut found = Vec::new();
    for (id, record) in &source.records {
        let Some(copied) = copy.records.get(id) else {
            found.push(format!("{id} is missing"));
            continue;
        };
        if copied.owner != record.owner {
            found.push(format!("owner of {id} is {}, not {}", copied.owner, record.owner));
        }
        if copied.restricted_to != record.restricted_to {
            found.push(format!("restricted_to of {id}"));
        }
        for (name, value) in &record.annotations {
            if copied.annotations.get(name) != Some(value) {
                found.push(format!("annotation {name} of {id}"));
            }
        }
    }
    let missing = source.relations.keys().filter(|one| !copy.relations.contains_key(one));
    found.extend(missing.map(ToString::to_string));

    let ids: Vec<_> =
        values.iter().map(|one| LocalId::new("variable", &one.id.identifier)).collect();
    let copied_values = conjur::read_each(session, "secrets", &ids).await?;
    for ((id, entry), copied) in ids.iter().zip(values).zip(copied_values) {
        if copied.as_ref() != Some(&entry.value) {
            found.push(format!("value of {id}"));
        }
    }
    Ok(found)
}
