//! I2: every acknowledged write must be in the final versions, unless retention evicted it.
//!
//! See G1 in `node/docs/reference/security.md`, and I2 in `node/docs/development/invariants.md`.

use std::collections::HashSet;

use super::violation::Violation;
use crate::history::{Call, FinalVersions, Operation, Outcome, Value};

/// Returns a violation for each acknowledged write to one secret that is lost.
pub fn check(operations: &[Operation], found: &FinalVersions) -> Vec<Violation> {
    let retained: HashSet<&Value> = found.values.iter().collect();
    // Retention evicts what came before the oldest retained version: a write can only have been
    // evicted when it was sent before that version's own write was acknowledged.
    let evicted_before = found.values.first().filter(|_| found.first > 1).map(|oldest| {
        operations
            .iter()
            .find(|operation| matches!(&operation.call, Call::Write(value) if value == oldest))
            .map_or(u64::MAX, |operation| operation.returned)
    });
    operations
        .iter()
        .filter_map(|operation| {
            let value = operation.acknowledged()?;
            let reported = if let Outcome::Written(told) = operation.outcome { told } else { None };
            let superseded = evicted_before.is_some_and(|limit| match reported {
                Some(version) => version < found.first,
                None => operation.invoked < limit,
            });
            if retained.contains(value) || superseded {
                return None;
            }
            let detail = format!(
                "{}: {value} was acknowledged by node {} and is not among the versions {}..={}",
                operation.secret,
                operation.node,
                found.first,
                found.last()
            );
            Some(Violation { invariant: "I2 no lost write", detail })
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::check;
    use crate::history::FinalVersions;
    use crate::history::build::{u, w, wv};

    #[test]
    fn lost_acknowledged_write_is_reported() {
        let found = FinalVersions::complete(vec!["a".into()]);
        assert_eq!(check(&[w(1, 2, "a"), u(3, "b")], &found), []);
        assert_eq!(check(&[w(1, 2, "a"), w(3, 4, "b")], &found).len(), 1);
        assert_eq!(check(&[w(1, 2, "a")], &FinalVersions::default()).len(), 1);
    }

    #[test]
    fn write_evicted_by_retention_is_not_reported_as_lost() {
        let found = FinalVersions { first: 2, values: vec!["b".into(), "c".into()] };
        assert_eq!(check(&[w(1, 2, "a"), w(3, 4, "b"), w(5, 6, "c")], &found), []);
        assert_eq!(
            check(&[w(1, 2, "a"), w(3, 4, "b"), w(5, 6, "d"), w(7, 8, "c")], &found).len(),
            1
        );
        assert_eq!(check(&[wv(1, 2, "a", 1), w(3, 4, "b")], &found), []);
        assert_eq!(check(&[wv(1, 2, "a", 3), w(3, 4, "b")], &found).len(), 1);
    }
}
