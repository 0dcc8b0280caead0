//! Host factory tokens, and the enrollment of hosts.

use conclave_domain::model::command::Command;
use conclave_domain::model::records::Digest;
use conclave_domain::types::id::RoleId;

use super::journal::undo_last;
use super::users::{disable_host, enable_host};
use crate::context::{Context, Proposal};
use crate::script::Workload;

pub(super) const WORKLOAD: Workload = Workload {
    weight: 2,
    level: 0,
    setup: &[declare],
    scripts: &[
        (4, &[create_tokens, enroll]),
        (4, &[enroll]),
        (2, &[revoke]),
        (1, &[create_tokens, enroll, disable_host, enroll, enroll, enable_host]),
        (2, &[import_host, import_key, import_key]),
        (1, &[import_host, undo_last]),
        (1, &[delete_factory, undo_last]),
    ],
};

pub(super) const FACTORY: &str = "host_factory:factory";

pub(super) fn declare(cx: &Context<'_>) -> Option<Proposal> {
    cx.update("- !host-factory {id: factory, layers: [!layer apps], annotations: {host-factory/allowed-annotations: ca/*}}")
}

fn delete_factory(cx: &Context<'_>) -> Option<Proposal> {
    cx.delete("!host-factory factory")
}

fn create_tokens(cx: &Context<'_>) -> Option<Proposal> {
    cx.by_admin(Command::CreateHostFactoryTokens {
        factory: cx.id(FACTORY),
        tokens: (0..=cx.below(2)).map(|_| cx.api_key()).collect(),
        cidr: Vec::from_iter("192.0.2.0/24".parse().ok().filter(|_| cx.one_in(2))),
        expires_at: cx.expiry(),
        uses: cx.one_in(2).then(|| cx.one_of([0, 1, 2, 5])),
    })
}

pub(super) fn token(cx: &Context<'_>) -> Option<Digest> {
    cx.pick(cx.state.host_factory_tokens(&cx.id(FACTORY))).map(|(digest, _)| *digest)
}

fn enroll(cx: &Context<'_>) -> Option<Proposal> {
    let host = cx.id(cx.one_of([
        "host:vm1",
        "host:vm2",
        "host:vm3",
        "host:team/vm",
        "host:web",
        "host:conjur/vm",
    ]));
    let name = cx.one_of([
        "os",
        "ca/names",
        "authn/api-key",
        "authn-jwt/ci/sub",
        "kubernetes/namespace",
        "vault/token-period",
        "vault/role-id",
        "mfa/trusted",
    ]);
    cx.by(
        FACTORY,
        Command::EnrolHost {
            token: token(cx)?,
            host,
            key: cx.api_key(),
            annotations: vec![(name.into(), "60".into())],
        },
    )
}

fn imported_host(cx: &Context<'_>) -> RoleId {
    cx.id(cx.same(["host:old1", "host:old2", "host:old3", "host:team/old", "host:conjur/old"]))
}

fn import_host(cx: &Context<'_>) -> Option<Proposal> {
    cx.by_admin(Command::ImportHost {
        host: imported_host(cx),
        factory: cx.id(FACTORY),
        key: cx.api_key(),
        restricted_to: Vec::from_iter("192.0.2.0/24".parse().ok().filter(|_| cx.one_in(2))),
        annotations: vec![("authn-jwt/ci/sub".into(), "old".into())],
    })
}

fn import_key(cx: &Context<'_>) -> Option<Proposal> {
    cx.by_admin(Command::ImportApiKey(imported_host(cx), cx.api_key()))
}

fn revoke(cx: &Context<'_>) -> Option<Proposal> {
    cx.by_admin(Command::RevokeHostFactoryToken { digest: token(cx)? })
}
