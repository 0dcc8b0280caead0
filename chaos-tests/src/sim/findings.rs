//! Collects violations, and counts the situations in which each invariant was checked.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use super::client::SimulationState;
use crate::checker::Violation;

/// Marks failures of the simulation itself.
pub(super) const HARNESS: &str = "harness";

/// The end of a seed whose workload collects its own findings.
pub(super) struct Finished {
    pub(super) simulation: Rc<SimulationState>,
    pub(super) findings: Rc<Findings>,
    pub(super) faults: u64,
    /// The writes that are not in the history of secrets.
    pub(super) acknowledged: u64,
}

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
