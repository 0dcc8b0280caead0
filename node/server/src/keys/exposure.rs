//! Finds the secrets that a former member knew.

use std::collections::BTreeSet;

use conclave_domain::keys::Mark;
use conclave_domain::state::State;

use crate::cluster_ca::plan;

/// The marks of all current secrets whose rows do not record when they were set.
pub fn marks(state: &State) -> BTreeSet<Mark> {
    state.certificates().filter_map(|(_, record)| plan::mark_of(record)).collect()
}
