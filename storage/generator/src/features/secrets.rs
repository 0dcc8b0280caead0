//! Sets, imports, expires and rotates the values of variables.

use conclave_domain::model::command::Command;
use conclave_domain::model::records::{NewValue, RejectedRotation, RotatedValue, Version};
use conclave_domain::types::id::{Id, ResourceKind};

use crate::context::{Context, Proposal, by_node};
use crate::script::Workload;

pub(super) const WORKLOAD: Workload = Workload {
    weight: 4,
    level: 0,
    setup: &[],
    scripts: &[
        (6, &[set, set]),
        (1, &[declare_mount, set]),
        (2, &[import]),
        (1, &[expire]),
        (2, &[rotate]),
        (2, &[rotate_several]),
        (2, &[record_rejection]),
    ],
};

/// A variable that has versions, and the newest of them.
pub(super) fn with_version(cx: &Context<'_>) -> Option<(Id, Version)> {
    let variables = cx.state.resources(Some(cx.account), Some(ResourceKind::Variable));
    cx.pick(variables.filter_map(|(id, _)| {
        Some((id.clone(), *cx.state.secret(id)?.versions.last_key_value()?.0))
    }))
}

pub(super) fn set(cx: &Context<'_>) -> Option<Proposal> {
    let kind = if cx.one_in(30) { ResourceKind::Group } else { ResourceKind::Variable };
    // A value would turn a dynamic variable into an ordinary one, and the scripts of leases would stop working.
    let resource = cx.existing(&[kind]).filter(|id| !id.identifier().starts_with("data/"))?;
    cx.by_admin(Command::SetSecret {
        resource,
        value: cx.sealed(),
        fingerprint: cx.value().fingerprint,
    })
}

/// Older levels accept the annotation, but keep no versions of the path.
fn declare_mount(cx: &Context<'_>) -> Option<Proposal> {
    cx.update("- !policy {id: old, annotations: {kv/version: 2}, body: [!variable db/user]}")
}

fn import(cx: &Context<'_>) -> Option<Proposal> {
    let ((resource, newest), NewValue { sealed: value, fingerprint }) =
        (with_version(cx)?, cx.value());
    let version = Version(newest.0 + cx.one_of([0, 1, 3, 19, 25]));
    cx.by_admin(Command::ImportSecret { resource, version, value, fingerprint })
}

fn expire(cx: &Context<'_>) -> Option<Proposal> {
    cx.by_admin(Command::ExpireSecret { resource: cx.existing(&[ResourceKind::Variable])? })
}

fn rotate(cx: &Context<'_>) -> Option<Proposal> {
    let ((resource, expected_version), NewValue { sealed: value, fingerprint }) =
        (with_version(cx)?, cx.value());
    by_node(Command::RotateSecret {
        resource,
        expected_version,
        value,
        fingerprint,
        expires_at: cx.expiry(),
    })
}

fn rotate_several(cx: &Context<'_>) -> Option<Proposal> {
    let values = [with_version(cx)?, with_version(cx)?].map(|(id, expected_version)| {
        (
            id,
            RotatedValue {
                expected_version,
                value: cx.value(),
                expires_at: cx.one_in(2).then(|| cx.expiry()),
            },
        )
    });
    by_node(Command::RotateSecrets(values.into()))
}

fn record_rejection(cx: &Context<'_>) -> Option<Proposal> {
    let rejection =
        RejectedRotation { inputs: cx.bytes(), error: "the password is too short".into() };
    by_node(Command::RecordRejectedRotation(with_version(cx)?.0, rejection))
}
