//! Changes that are sent in parts while other commands continue.

use conclave_domain::model::command::{Command, Envelope};
use conclave_domain::model::feature_level::STAGED_CHANGES;
use conclave_domain::model::stage::StageCommand;
use conclave_domain::stage::{self, Stage};

use super::secrets::set;
use super::{journal, kv, policy};
use crate::context::{Context, Proposal};
use crate::script::Workload;

pub(super) const WORKLOAD: Workload = Workload {
    weight: 3,
    level: STAGED_CHANGES,
    setup: &[kv::declare],
    scripts: &[
        (1, &[change, set, kv::write, set, set]),
        (1, &[kv::write, change, kv::write, set, set]),
    ],
};

fn change(cx: &Context<'_>) -> Option<Proposal> {
    let step = cx.one_of([
        policy::load_branch,
        policy::delete_record,
        policy::remove_by_route,
        kv::delete_key,
        journal::undo_recent,
    ]);
    Some(Proposal { is_staged: true, ..step(cx)? })
}

/// The entries that stage a change. Some stages lose a part, or are discarded.
pub(crate) fn entries(cx: &Context<'_>, change: &Envelope) -> Option<Vec<Envelope>> {
    if change.required_level() > cx.state.feature_level() {
        return None;
    }
    let Stage { id, parts } = stage::split(change, change.at, cx.one_of([192, 4096])).ok()?;
    let parts = (0..)
        .zip(parts)
        .filter(|_| !cx.one_in(24))
        .map(|(number, part)| StageCommand::Add(id, number, part));
    let last = if cx.one_in(6) { StageCommand::Discard(id) } else { StageCommand::Commit(id) };
    Some(parts.chain([last]).map(|command| change.with_body(Command::Stage(command))).collect())
}
