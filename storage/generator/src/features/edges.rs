//! The life cycle of edges, and their audit records.

use conclave_domain::model::audit::AuditTexts;
use conclave_domain::model::command::Command;
use conclave_domain::model::edge::EdgeCommand;
use conclave_domain::model::feature_level::EDGES;
use conclave_domain::model::records::Digest;
use conclave_domain::types::id::Id;

use super::journal::{undo_last, undo_recent};
use crate::context::{Context, Proposal, by_node};
use crate::script::Workload;

pub(super) const WORKLOAD: Workload = Workload {
    weight: 1,
    level: EDGES,
    setup: &[],
    scripts: &[
        (4, &[add, join, certify, append, append]),
        (2, &[add, join, revoke, append]),
        (2, &[add, remove]),
        (1, &[add, undo_recent]),
        (1, &[add, join, delete_host, undo_last, certify]),
    ],
};

/// Policy has declared one of them.
fn host(cx: &Context<'_>) -> Id {
    cx.id(cx.same(["host:branch", "host:db"]))
}

fn change(cx: &Context<'_>, command: EdgeCommand) -> Option<Proposal> {
    by_node(Command::Edge(host(cx), command))
}

/// The digest of its token or key, or rarely another one.
fn key(cx: &Context<'_>) -> Option<Digest> {
    let edge = cx.state.edge(&host(cx))?;
    Some(if cx.one_in(12) { Digest(cx.bytes()) } else { edge.key })
}

fn add(cx: &Context<'_>) -> Option<Proposal> {
    let command = EdgeCommand::Add {
        names: vec!["branch.example".into()],
        token: Digest(cx.bytes()),
        expires_at: cx.expiry(),
        api_key: cx.api_key(),
        replaces: !cx.one_in(4),
    };
    change(cx, command)
}

fn join(cx: &Context<'_>) -> Option<Proposal> {
    change(cx, EdgeCommand::Join { token: key(cx)?, key: Digest(cx.bytes()) })
}

fn certify(cx: &Context<'_>) -> Option<Proposal> {
    change(cx, EdgeCommand::Certify { key: key(cx)?, expires_at: cx.expiry() })
}

fn revoke(cx: &Context<'_>) -> Option<Proposal> {
    change(cx, EdgeCommand::Revoke)
}

fn remove(cx: &Context<'_>) -> Option<Proposal> {
    change(cx, EdgeCommand::Remove)
}

fn delete_host(cx: &Context<'_>) -> Option<Proposal> {
    cx.delete(&format!("!host {}", host(cx).identifier()))
}

/// Some batches overlap the chain, skip records, or report lost ones.
fn append(cx: &Context<'_>) -> Option<Proposal> {
    let host = host(cx);
    let (offset, lost) = if cx.one_in(3) { cx.one_of([(0, 0), (3, 0), (3, 2)]) } else { (1, 0) };
    let first = cx.state.last_audit_sequence(cx.state.edge(&host)?.audit_source) + offset;
    let texts = AuditTexts::compressed(&[format!("{{\"seq\":{first}}}")]);
    by_node(Command::ChainEdgeAudit { host, key: key(cx)?, first, lost, texts })
}
