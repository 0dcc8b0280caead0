//! Batches of audit records, checkpoints, and the trimming of the chain.

use conclave_domain::model::audit::{AuditCheckpoint, AuditTexts};
use conclave_domain::model::command::Command;
use conclave_domain::model::records::Digest;

use super::members::{found, node};
use crate::context::{Context, Proposal, by_node};
use crate::script::Workload;

pub(super) const WORKLOAD: Workload = Workload {
    weight: 1,
    level: 0,
    setup: &[found],
    scripts: &[
        (2, &[append, append]),
        (1, &[append, checkpoint]),
        (1, &[checkpoint, trim, deliver]),
    ],
};

/// Some batches overlap the chain, skip records, or report lost ones.
fn append(cx: &Context<'_>) -> Option<Proposal> {
    let node = node(cx);
    let (offset, lost) = if cx.one_in(3) { cx.one_of([(0, 0), (3, 0), (3, 2)]) } else { (1, 0) };
    let first = cx.state.last_audit_sequence(node) + offset;
    let records: Vec<_> =
        (first..).take(1 + cx.below(3)).map(|number| format!("{{\"seq\":{number}}}")).collect();
    by_node(if cx.one_in(2) {
        Command::AppendAudit { node, first, lost, records }
    } else {
        Command::ChainAudit { node, first, lost, texts: AuditTexts::compressed(&records) }
    })
}

pub(super) fn checkpoint(cx: &Context<'_>) -> Option<Proposal> {
    let (head, key) = (cx.state.audit_head(), cx.recurring_bytes());
    by_node(Command::CheckpointAudit {
        checkpoint: AuditCheckpoint {
            number: head.last,
            hash: head.hash,
            at: cx.now,
            key,
            signature: cx.bytes(),
        },
    })
}

fn trim(cx: &Context<'_>) -> Option<Proposal> {
    by_node(Command::TrimAudit {
        first: cx.state.audit_head().first + cx.one_of([0, 1, 2, 4]),
        base: Digest(cx.bytes()),
    })
}

/// Some positions are behind the previous one, or past the end of the chain.
fn deliver(cx: &Context<'_>) -> Option<Proposal> {
    by_node(Command::MarkAuditDelivered(cx.one_of([0, 1, 2]) * cx.state.audit_head().last))
}
