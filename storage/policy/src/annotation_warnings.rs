//! Warnings about the annotations in a policy text. They do not depend on the state, so they reveal nothing about it.

use std::collections::HashSet;

use conclave_domain::model::annotation;

use super::resolve::DesiredState;
use super::warning_list::WarningList;

/// Annotations with these names cause a warning: they are probably wrongly indented attributes.
const KNOWN_ATTRIBUTES: [&str; 25] = [
    "id",
    "owner",
    "body",
    "user",
    "annotations",
    "restricted_to",
    "permit",
    "deny",
    "role",
    "privileges",
    "resource",
    "grant",
    "revoke",
    "member",
    "host-factory",
    "layers",
    "layer",
    "variable",
    "kind",
    "mime_type",
    "delete",
    "record",
    "group",
    "host",
    "webservice",
];

pub(super) fn of_text(desired: &DesiredState) -> Vec<String> {
    let mut mistakes = WarningList::default();
    for record in &desired.records {
        for (name, value) in &record.annotations {
            if let Some(mistake) = annotation::check(record.id.kind(), name, value) {
                mistakes.add(|| mistake.describe(&record.id, name, value));
            }
        }
    }
    let mut warnings = misplaced_attributes(desired);
    warnings.extend(mistakes.into_texts("annotations that are unknown, invalid or misplaced"));
    warnings.extend(undecided_stored_code(desired));
    warnings
}

/// Whether a role can store code is known only to the database, so every issuer has to decide.
fn undecided_stored_code(desired: &DesiredState) -> Vec<String> {
    const STORED_CODE: &str = annotation::ISSUER_ALLOW_STORED_CODE;
    let mut warnings = WarningList::default();
    for record in &desired.records {
        let has = |wanted: &str| record.annotations.iter().any(|(name, _)| name == wanted);
        if has(annotation::ISSUER_TYPE) && !has(STORED_CODE) {
            warnings.add(|| {
                format!(
                    "Issuer {} does not set '{STORED_CODE}'. If one of its roles can create triggers or \
                     routines, their code outlives the lease. Set the annotation to false to refuse such \
                     roles, or to true to accept the risk.",
                    record.id
                )
            });
        }
    }
    warnings.into_texts("issuers that may allow stored code")
}

fn misplaced_attributes(desired: &DesiredState) -> Vec<String> {
    let mut warned = HashSet::new();
    desired
        .records
        .iter()
        .flat_map(|record| &record.annotations)
        .filter(|(name, _)| KNOWN_ATTRIBUTES.contains(&name.as_str()) && warned.insert(name))
        .map(|(name, _)| {
            format!(
                "Annotation '{name}' matches a known policy attribute. This annotation will not be \
                 treated as a standard attribute and may not have the intended effect."
            )
        })
        .collect()
}
