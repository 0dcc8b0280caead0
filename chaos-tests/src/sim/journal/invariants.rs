//! The names of the invariants that this workload checks.

pub(super) const STREAM: &str = "E1 event stream";
pub(super) const PAST: &str = "E2 past states";
pub(super) const UNDO: &str = "E3 undo";
pub(super) const DESTROY: &str = "E4 destroy";
pub(super) const STAGED: &str = "E11 staged changes";
