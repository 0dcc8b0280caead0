//! Decides the commands for the cluster's settings, its feature level and the addresses of its members.

use crate::model::cluster::{ClusterCommand, ClusterEvent, ClusterSettings};
use crate::model::event::Event;
use crate::model::feature_level::{IDENTITIES, VAULT_SEMANTICS};
use crate::model::outcome::{Outcome, Rejection, reason};
use crate::rules::context::{Decision, DecisionContext};
use crate::rules::{identity_upgrade, vault_upgrade};
use crate::state::State;

impl DecisionContext<'_> {
    pub(crate) fn change_cluster(&self, command: &ClusterCommand) -> Decision {
        self.require_node("change the cluster")?;
        let events = decide(self.state, command)?.into_iter();
        Ok((events.map(|event| Event::Cluster(Box::new(event))).collect(), Outcome::Done))
    }

    pub(crate) fn raise_level(&self, level: u32) -> Decision {
        self.require_node("raise the feature level")?;
        let present = self.state.feature_level();
        if level <= present {
            let reason = reason::level_not_higher(present, level);
            return Err(Rejection::Invalid(reason));
        }
        let mut events = vec![Event::LevelRaised { level }];
        if (present + 1..=level).contains(&IDENTITIES) {
            events.extend(identity_upgrade::events(self.state));
        }
        if (present + 1..=level).contains(&VAULT_SEMANTICS) {
            events.extend(vault_upgrade::events(self.state));
        }
        Ok((events, Outcome::Done))
    }
}

fn decide(state: &State, command: &ClusterCommand) -> Result<Vec<ClusterEvent>, Rejection> {
    let none = ClusterSettings::default();
    let settings = state.cluster_settings().map_or(&none, AsRef::as_ref);
    let members = state.cluster_members();
    Ok(match command {
        ClusterCommand::ChangeSettings { changes, by } => changes
            .iter()
            .filter(|(key, to)| settings.stored.get(*key) != to.as_ref())
            .map(|(key, to)| ClusterEvent::SettingChanged {
                key: key.clone(),
                from: settings.stored.get(key).cloned(),
                to: to.clone(),
                by: by.clone(),
            })
            .collect(),
        ClusterCommand::RecordFiles(files) => files
            .iter()
            .filter(|(node, _)| members.contains_key(*node))
            .map(|(node, values)| ClusterEvent::FileRecorded {
                node: *node,
                values: values.clone(),
            })
            .collect(),
        ClusterCommand::MoveMember { node, peer_address, api_url } => {
            let member =
                members.get(node).ok_or_else(|| Rejection::Invalid(reason::unknown_node(node)))?;
            let has_moved = (&member.peer_address, &member.api_url) != (peer_address, api_url);
            Vec::from_iter(has_moved.then(|| ClusterEvent::MemberMoved {
                node: *node,
                name: member.name.clone(),
                peer_address: peer_address.clone(),
                api_url: api_url.clone(),
            }))
        }
    })
}
