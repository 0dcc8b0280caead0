//! I4: versions of a secret increase by one, never repeat a value, and are the same on every node.
//!
//! See G4 in `node/docs/reference/security.md`, and I4 in `node/docs/development/invariants.md`.
//! Values are unique in a run, so a value in two versions
//! was applied twice.

use std::collections::HashMap;

use super::violation::Violation;
use crate::history::{FinalVersions, Value};

const INVARIANT: &str = "I4 versions";

/// Checks that no value appears in two versions of a secret.
pub fn check_unique(secret: &str, found: &FinalVersions) -> Vec<Violation> {
    let mut seen: HashMap<&Value, u32> = HashMap::new();
    let mut violations = Vec::new();
    for (value, version) in found.values.iter().zip(found.first..) {
        if let Some(earlier) = seen.insert(value, version) {
            let detail = format!("{secret}: {value} is both version {earlier} and {version}");
            violations.push(Violation { invariant: INVARIANT, detail });
        }
    }
    violations
}

/// Builds the list of versions that one node returned.
///
/// # Errors
/// When a version is missing.
pub fn build_list(
    secret: &str,
    node: u64,
    versions: Vec<(u32, Value)>,
) -> Result<FinalVersions, Violation> {
    let first = versions.first().map_or(0, |(version, _)| *version);
    let gap = versions.iter().zip(first..).find(|((version, _), expected)| version != expected);
    if let Some(((version, _), expected)) = gap {
        let detail =
            format!("{secret}: node {node} has version {version} where {expected} is expected");
        return Err(Violation { invariant: INVARIANT, detail });
    }
    Ok(FinalVersions { first, values: versions.into_iter().map(|(_, value)| value).collect() })
}

/// Checks that two nodes have the same versions.
pub fn check_same(
    secret: &str,
    (one, ours): (u64, &FinalVersions),
    (other, theirs): (u64, &FinalVersions),
) -> Option<Violation> {
    (ours != theirs).then(|| {
        let first_difference = ours.values.iter().zip(&theirs.values).position(|(a, b)| a != b);
        let detail = format!(
            "{secret}: node {one} has {}..={}, node {other} has {}..={}, first difference at {first_difference:?}",
            ours.first,
            ours.last(),
            theirs.first,
            theirs.last()
        );
        Violation { invariant: INVARIANT, detail }
    })
}

#[cfg(test)]
mod tests {
    use super::{build_list, check_same, check_unique};
    use crate::history::FinalVersions;

    #[test]
    fn value_in_two_versions_is_reported() {
        assert_eq!(check_unique("s", &FinalVersions::complete(vec!["a".into(), "b".into()])), []);
        let twice = FinalVersions::complete(vec!["a".into(), "b".into(), "a".into()]);
        assert_eq!(check_unique("s", &twice).len(), 1);
    }

    #[test]
    fn version_gaps_and_differences_between_nodes_are_reported() {
        let found = build_list("s", 1, vec![(2, "b".into()), (3, "c".into())]).expect("no gap");
        assert_eq!((found.first, found.last()), (2, 3));
        assert!(build_list("s", 1, vec![(2, "b".into()), (4, "d".into())]).is_err());
        assert!(build_list("s", 1, vec![(2, "b".into()), (2, "d".into())]).is_err());
        assert_eq!(check_same("s", (1, &found), (2, &found)), None);
        assert!(check_same("s", (1, &found), (2, &FinalVersions::default())).is_some());
    }
}
