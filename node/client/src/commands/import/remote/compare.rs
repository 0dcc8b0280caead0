//! Compares the target with what was read from the source, before and after the import.

use conclave_common::exit::{Exit, Failure};
use conclave_domain::model::records::NO_ADDRESS;

use super::conjur;
use super::contents::{Contents, LocalId};
use crate::commands::import::values::ValueEntry;
use crate::session::Session;

/// Refuses a target in which another owner would get the values. Returns the rights on records of the source that
/// only the target has.
pub(super) fn check_target(target: &Contents, source: &Contents) -> Result<Vec<String>, Failure> {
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
    let extra = target
        .relations
        .keys()
        .filter(|one| source.includes(one.ids()[0]) && !source.relations.contains_key(one));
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
        // The remedy for a difference is to delete the record, after which the import would enable the role again.
        let is_disabled = copied.restricted_to.iter().eq([NO_ADDRESS]);
        if copied.restricted_to != record.restricted_to && !is_disabled {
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

    let ids = variable_ids(values);
    let copied_values = conjur::read_each(session, "secrets", &ids).await?;
    for ((id, entry), copied) in ids.iter().zip(values).zip(copied_values) {
        if copied.as_ref() != Ok(&entry.value) {
            found.push(format!("value of {id}"));
        }
    }
    found.extend(version_conflicts(session, &copy, values, Stage::AfterImport).await?);
    Ok(found)
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// Versions above the target's current one can still be added.
    BeforeImport,
    AfterImport,
}

/// The versions of the source that are missing in the target or have another value there.
pub(super) async fn version_conflicts(
    session: &mut Session,
    target: &Contents,
    values: &[ValueEntry],
    stage: Stage,
) -> Result<Vec<String>, Failure> {
    let ids = variable_ids(values);
    let (mut found, mut shared) = (Vec::new(), Vec::new());
    for (id, entry) in ids.iter().zip(values) {
        let Some(present) = target.records.get(id).map(|one| &one.version_numbers) else {
            continue;
        };
        for (number, value) in &entry.versions {
            if present.contains(number) {
                shared.push((id, *number, value));
            } else if stage == Stage::AfterImport || Some(number) < present.last() {
                found.push(format!("version {number} of {id}: it is missing in Conclave"));
            }
        }
    }
    let requests = shared.iter().map(|(id, number, _)| (*id, Some(*number)));
    let copies = conjur::read_versions(session, "secrets", requests).await?;
    for ((id, number, value), copy) in shared.into_iter().zip(copies) {
        let reason = match copy {
            Ok(copy) if copy == *value => continue,
            Ok(_) => "clients that request this version receive a different value from Conclave",
            Err(reason) => reason,
        };
        found.push(format!("version {number} of {id}: {reason}"));
    }
    Ok(found)
}

fn variable_ids(values: &[ValueEntry]) -> Vec<LocalId> {
    values.iter().map(|one| LocalId::new("variable", &one.id.identifier)).collect()
}
