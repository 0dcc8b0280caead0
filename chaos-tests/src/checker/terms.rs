//! I6: each term has one leader; a running node's term and applied index never decrease, and its
//! term never falls below one that it has promised to others.
//!
//! A node may report a term that is not yet on disk, and lose it in a power cut. It has promised a
//! term once it has voted in it, led it, or accepted entries of its leader.
//!
//! See G9 in `node/docs/reference/security.md`, and I6 in `node/docs/development/invariants.md`.

use std::collections::BTreeMap;

use super::violation::Violation;

/// What one node reported about itself at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TermSample {
    /// The node.
    pub node: u64,
    /// Counts process starts. Values that were not durable may decrease after a restart.
    pub incarnation: u64,
    /// Its term.
    pub term: u64,
    /// The highest term that it is known to have promised, also before a restart.
    pub promised_term: u64,
    /// Whether it considered itself the leader of that term.
    pub is_leader: bool,
    /// Up to which log index it had applied.
    pub applied: u64,
}

/// Checks samples in the order they were taken. Keeps only what later samples are compared with.
#[derive(Debug, Default)]
pub struct TermChecker {
    leaders: BTreeMap<u64, u64>,
    latest: BTreeMap<u64, TermSample>,
    violations: Vec<Violation>,
}

impl TermChecker {
    /// Checks one sample.
    pub fn observe(&mut self, sample: TermSample) {
        let TermSample { node, term, promised_term: promised, applied, .. } = sample;
        if sample.is_leader {
            let leader = *self.leaders.entry(term).or_insert(node);
            if leader != node {
                let detail = format!("nodes {leader} and {node} both led term {term}");
                self.violations.push(Violation { invariant: "I6 one leader a term", detail });
            }
        }
        if term < promised {
            let detail = format!("node {node} promised term {promised} and is back at {term}");
            self.violations.push(Violation { invariant: "I6 terms", detail });
        }
        if let Some(earlier) = self.latest.insert(node, sample) {
            if earlier.incarnation == sample.incarnation && term < earlier.term {
                let detail = format!("node {node} went back from term {} to {term}", earlier.term);
                self.violations.push(Violation { invariant: "I6 terms", detail });
            }
            if earlier.incarnation == sample.incarnation && applied < earlier.applied {
                let detail =
                    format!("node {node} went back from applied {} to {applied}", earlier.applied);
                self.violations.push(Violation { invariant: "I6 applied", detail });
            }
        }
    }

    /// All violations.
    pub fn into_violations(self) -> Vec<Violation> {
        self.violations
    }
}

#[cfg(test)]
mod tests {
    use super::{TermChecker, TermSample};

    fn violations(samples: &[(u64, u64, u64, bool, u64)]) -> usize {
        let mut terms = TermChecker::default();
        for &(node, life, term, leads, applied) in samples {
            terms.observe(TermSample {
                node,
                incarnation: life,
                term,
                promised_term: 0,
                is_leader: leads,
                applied,
            });
        }
        terms.into_violations().len()
    }

    #[test]
    fn two_leaders_in_a_term_and_decreasing_terms_are_reported() {
        assert_eq!(violations(&[(1, 1, 1, true, 5), (2, 1, 2, true, 6), (1, 1, 2, false, 7)]), 0);
        assert_eq!(violations(&[(1, 1, 1, true, 5), (2, 1, 1, true, 5)]), 1);
        assert_eq!(violations(&[(1, 1, 2, false, 5), (1, 1, 1, false, 5)]), 1);
        assert_eq!(violations(&[(1, 1, 2, false, 5), (1, 1, 2, false, 4)]), 1);
        // A restarted node may have to apply again, and may have lost a term that it promised nobody.
        assert_eq!(violations(&[(1, 1, 2, false, 5), (1, 2, 1, false, 4)]), 0);
    }

    #[test]
    fn promised_term_must_survive_restarts() {
        let mut terms = TermChecker::default();
        let sample = TermSample {
            node: 1,
            incarnation: 1,
            term: 3,
            promised_term: 2,
            is_leader: false,
            applied: 5,
        };
        terms.observe(sample);
        terms.observe(TermSample { incarnation: 2, term: 2, ..sample });
        assert_eq!(terms.violations, []);
        terms.observe(TermSample { incarnation: 3, term: 1, ..sample });
        assert_eq!(terms.into_violations().len(), 1);
    }
}
