//! Cluster settings, and the addresses of members.

use conclave_domain::model::cluster::ClusterCommand;
use conclave_domain::model::command::Command;
use conclave_domain::model::feature_level::CLUSTER_SETTINGS;

use super::credentials::declare_authenticator;
use super::members::{found, node, refound, remove};
use crate::context::{Context, Proposal, by_node};
use crate::script::Workload;

pub(super) const WORKLOAD: Workload = Workload {
    weight: 1,
    level: CLUSTER_SETTINGS,
    setup: &[found, declare_authenticator],
    scripts: &[
        (3, &[change, change]),
        (2, &[record_file]),
        (2, &[move_member]),
        (2, &[record_file, refound, record_file]),
        (1, &[record_file, remove]),
    ],
};

fn setting(cx: &Context<'_>) -> (String, String) {
    let enabled = ("api.authenticators", r#"["authn-jwt/ci"]"#);
    let (key, value) =
        cx.one_of([enabled, enabled, ("api.authenticators", "[]"), ("audit.archive", "true")]);
    (key.into(), value.into())
}

fn change(cx: &Context<'_>) -> Option<Proposal> {
    let (key, value) = setting(cx);
    let changes = [(key, (!cx.one_in(3)).then_some(value))].into();
    by_node(Command::Cluster(ClusterCommand::ChangeSettings {
        changes,
        by: cx.one_in(2).then(|| cx.id("user:admin")),
    }))
}

fn record_file(cx: &Context<'_>) -> Option<Proposal> {
    by_node(Command::Cluster(ClusterCommand::RecordFiles(
        [(node(cx), [setting(cx)].into())].into(),
    )))
}

fn move_member(cx: &Context<'_>) -> Option<Proposal> {
    let host = cx.one_of(["192.0.2.1", "192.0.2.2", "192.0.2.3"]);
    by_node(Command::Cluster(ClusterCommand::MoveMember {
        node: node(cx),
        peer_address: format!("{host}:7443"),
        api_url: format!("https://{host}"),
    }))
}
