//! Samples of the commands and events for settings and addresses.

use conclave_domain::model::cluster::{ClusterCommand, ClusterEvent, SettingValues};

use super::id;

fn values() -> SettingValues {
    [("audit.archive".into(), "true".into())].into()
}

pub(super) fn commands() -> [ClusterCommand; 3] {
    let changes = [("a.b".into(), Some("7".into())), ("c.d".into(), None)].into();
    [
        ClusterCommand::ChangeSettings { changes, by: Some(id("user:alice")) },
        ClusterCommand::RecordFiles([(300, values())].into()),
        ClusterCommand::MoveMember {
            node: 300,
            peer_address: "a:1".into(),
            api_url: "https://a".into(),
        },
    ]
}

pub(super) fn events() -> [ClusterEvent; 3] {
    let (from, to, by) = (Some("6".into()), Some("7".into()), Some(id("user:alice")));
    let (name, peer_address, api_url) = ("n2".into(), "a:1".into(), "https://a".into());
    [
        ClusterEvent::SettingChanged { key: "a.b".into(), from, to, by },
        ClusterEvent::FileRecorded { node: 300, values: values() },
        ClusterEvent::MemberMoved { node: 300, name, peer_address, api_url },
    ]
}
