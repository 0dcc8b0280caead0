//! Adds and revokes the secret IDs of hosts.

use conclave_domain::model::command::Command;
use conclave_domain::model::feature_level::VAULT_MIGRATION;
use conclave_domain::model::secret_id::{Accessor, NewSecretIds, SecretIdDigest};
use conclave_domain::types::id::Id;

use super::credentials::rotate_key;
use super::journal::undo_recent;
use super::policy::declare_roles;
use crate::context::{Context, Proposal};
use crate::script::Workload;

pub(super) const WORKLOAD: Workload = Workload {
    weight: 2,
    level: VAULT_MIGRATION,
    setup: &[],
    scripts: &[
        (4, &[add]),
        (3, &[revoke]),
        (1, &[delete_host, declare_roles, add, undo_recent]),
        (1, &[add, rotate_key]),
        (1, &[add, delete_host, undo_recent]),
        (1, &[add, delete_host, declare_roles, add, revoke, delete_host, undo_recent]),
    ],
};

fn host(cx: &Context<'_>) -> Id {
    cx.id(cx.same(["host:web", "host:db"]))
}

pub(super) fn add(cx: &Context<'_>) -> Option<Proposal> {
    let digests = vec![(Accessor(cx.bytes()), SecretIdDigest(cx.recurring_bytes()))];
    cx.by_admin(Command::AddSecretIds(NewSecretIds {
        host: host(cx),
        digests,
        expires_at: cx.one_in(2).then(|| cx.expiry()),
    }))
}

fn revoke(cx: &Context<'_>) -> Option<Proposal> {
    cx.by_admin(Command::RevokeSecretId(
        cx.pick(cx.state.secret_ids().of_host(&host(cx)))?.0.clone(),
    ))
}

fn delete_host(cx: &Context<'_>) -> Option<Proposal> {
    cx.delete(&format!("!host {}", host(cx).identifier()))
}
