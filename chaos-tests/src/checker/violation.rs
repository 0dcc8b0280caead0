//! A violated guarantee, as the checkers report it.

/// A violated guarantee.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// The invariant, by its number in `node/docs/development/invariants.md`, such as `I2 no lost write`.
    pub invariant: &'static str,
    /// What happened, with ids and both values.
    pub detail: String,
}

impl std::fmt::Display for Violation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}: {}", self.invariant, self.detail)
    }
}
