//! I3: every value that was read, or found at the end, must have been written by some client.
//!
//! See I3 in `node/docs/development/invariants.md`. Values are unique, so a value that no client wrote to this
//! secret was invented by the servers or belongs to another secret. A rejected write never
//! happened.

use std::collections::HashSet;

use super::violation::Violation;
use crate::history::{Call, FinalVersions, Operation, Outcome, Value};

/// Returns a violation for each value of one secret that nobody wrote.
pub fn check(secret: &str, operations: &[Operation], found: &FinalVersions) -> Vec<Violation> {
    let attempts: HashSet<&Value> = operations
        .iter()
        .filter_map(|operation| match &operation.call {
            Call::Write(value) if operation.may_have_effect() => Some(value),
            Call::Write(_) | Call::ReadLatest | Call::ReadVersion(_) => None,
        })
        .collect();
    let phantom = |value: &Value, source: String| Violation {
        invariant: "I3 no phantom",
        detail: format!("{secret}: {value}, {source}, was never written by a client"),
    };
    let read = operations.iter().filter_map(|operation| match &operation.outcome {
        Outcome::Read(Some(value)) if !attempts.contains(value) => {
            Some(phantom(value, format!("read from node {}", operation.node)))
        }
        Outcome::Read(_) | Outcome::Written(_) | Outcome::Failed | Outcome::Unknown => None,
    });
    let rested = found
        .values
        .iter()
        .zip(found.first..)
        .filter(|(value, _)| !attempts.contains(value))
        .map(|(value, version)| phantom(value, format!("found as version {version}")));
    read.chain(rested).collect()
}

#[cfg(test)]
mod tests {
    use super::check;
    use crate::history::build::{r, rv, u, w};
    use crate::history::{FinalVersions, Outcome};

    #[test]
    fn value_that_nobody_wrote_is_reported() {
        let none = FinalVersions::default();
        assert_eq!(
            check("s", &[w(1, 2, "a"), u(1, "b"), r(3, 4, "a"), rv(3, 4, 2, "b")], &none),
            []
        );
        assert_eq!(check("s", &[w(1, 2, "a"), r(3, 4, "ghost")], &none).len(), 1);
        assert_eq!(check("s", &[], &FinalVersions::complete(vec!["ghost".into()])).len(), 1);
        let mut refused = w(1, 2, "a");
        refused.outcome = Outcome::Failed;
        assert_eq!(check("s", &[refused, r(3, 4, "a")], &none).len(), 1);
    }
}
