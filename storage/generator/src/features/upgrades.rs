//! Raises the feature level.

use conclave_domain::model::command::Command;
use conclave_domain::model::feature_level::NEWEST;

use super::identities::{admit, declare};
use crate::context::{Context, Proposal, by_node};
use crate::script::Workload;

pub(super) const WORKLOAD: Workload = Workload {
    weight: 1,
    level: 0,
    setup: &[],
    scripts: &[(3, &[raise]), (1, &[declare, admit, raise])],
};

fn raise(cx: &Context<'_>) -> Option<Proposal> {
    by_node(Command::RaiseLevel {
        level: NEWEST.min(cx.state.feature_level() + cx.one_of([0, 1, 1, 5])),
    })
}
