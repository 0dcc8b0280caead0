//! The retention time, and the deletion of old data.

use conclave_domain::model::command::Command;
use conclave_domain::model::journal::JournalCommand;
use conclave_domain::model::retention_time::{Cause, Position, RetentionTimeCommand, TimeMark};

use super::journal::undo_last;
use super::policy::delete_record;
use crate::context::{Context, DAY, HOUR, Proposal, by_node};
use crate::script::Workload;

pub(super) const WORKLOAD: Workload = Workload {
    weight: 1,
    level: 0,
    setup: &[],
    scripts: &[
        (3, &[set_time, set_time]),
        (2, &[forget_history]),
        (2, &[expire_journal]),
        (1, &[disable_undo, delete_record, undo_last, expire_journal]),
        (2, &[sweep_tokens]),
    ],
};

fn set_time(cx: &Context<'_>) -> Option<Proposal> {
    let mark = TimeMark {
        position: Position { entry: cx.applied, record: cx.state.audit_head().last },
        at: cx.now,
    };
    let cause = cx.one_of([
        Cause::Uptime,
        Cause::Downtime,
        Cause::Correction { from: cx.in_seconds(-DAY) },
    ]);
    by_node(Command::RetentionTime(RetentionTimeCommand {
        time: cx.in_seconds(cx.one_of([0, -HOUR])),
        mark,
        cause,
    }))
}

fn forget_history(cx: &Context<'_>) -> Option<Proposal> {
    by_node(Command::ForgetHistory {
        before: if cx.one_in(8) { cx.applied.0 + 9 } else { cx.applied.0 / 2 },
    })
}

fn expire_journal(cx: &Context<'_>) -> Option<Proposal> {
    let old_entry = || {
        cx.pick(&cx.changes[..cx.changes.len() / 2])
            .map(|change| change.entry)
            .filter(|_| cx.one_in(2))
    };
    by_node(Command::Journal(JournalCommand::Expire {
        deltas_through: old_entry(),
        trash_through: old_entry(),
        undo_days: cx.one_of([1, 7, 30]),
    }))
}

fn disable_undo(_: &Context<'_>) -> Option<Proposal> {
    by_node(Command::Journal(JournalCommand::Expire {
        deltas_through: None,
        trash_through: None,
        undo_days: 0,
    }))
}

fn sweep_tokens(_: &Context<'_>) -> Option<Proposal> {
    by_node(Command::SweepHostFactoryTokens)
}
