//! Collects violations, and counts the situations in which each invariant was checked.

use std::cell::RefCell;
use std::collections::BTreeMap;

use crate::checker::Violation;

/// Marks failures of the simulation itself.
pub(super) const HARNESS: &str = "harness";

#[derive(Default)]
pub(super) struct Findings {
    pub(super) violations: RefCell<Vec<Violation>>,
    pub(super) coverage: RefCell<BTreeMap<&'static str, u64>>,
}

impl Findings {
    /// Keeps the first violation of each invariant, because later ones are usually its consequences.
    pub(super) fn report(&self, invariant: &'static str, detail: String) {
        let mut violations = self.violations.borrow_mut();
        if violations.iter().all(|violation| violation.invariant != invariant) {
            violations.push(Violation { invariant, detail });
        }
    }

    pub(super) fn count(&self, situation: &'static str, times: impl Into<usize>) {
        *self.coverage.borrow_mut().entry(situation).or_default() += times.into() as u64;
    }
}
