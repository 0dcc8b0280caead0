//! Compares the target with what was read from the source, before and after the import.

use conclave_common::exit::{Exit, Failure};

use super::conjur;
use super::contents::{Contents, LocalId};
use crate::import::values::ValueEntry;
use crate::session::Session;

/// Refuses a target in which another owner would get the values. Returns the rights on records of the source that
/// only the target has.
pub(super) async fn check_target(
    session: &mut Session,
    source: &Contents,
) -> Result<Vec<String>, Failure> {
    let target = conjur::read_without_values(session).await?;
    for (id, record) in &source.records {
        if let Some(found) = target.records.get(id).filter(|found| found.owner != record.owner) {
            let text = format!(
                "nothing was copied: the owner of {id} is {} here, but {} in the source; change \
                 one of them, or import into another account",
                found.owner, record.owner
            );
            return Err(Failure::new(Exit::Refused, text));
        }
    }
    let extra = target.relations.keys().filter(|one| {
        source.records.contains_key(one.ids()[0]) && !source.relations.contains_key(one)
    });
    Ok(extra.map(ToString::to_string).collect())
}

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
