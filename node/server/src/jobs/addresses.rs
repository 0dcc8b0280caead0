//! Saves the addresses of voters and their load balancer in the data directory. A node that was
//! down while all voters were replaced can find the cluster there.

use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::Failure;
use conclave_control::{Control, Job, Next, Scope, Spec};
use conclave_domain::model::cluster_ca::CLUSTER_CERT;
use tokio::sync::watch;

use crate::membership::members::{KnownMemberRecord, known_members};
use crate::membership::seed::SeedRole;
use crate::running_node::RunningNode;

/// Maximum number of addresses; the oldest are dropped.
const ADDRESSES_MAX: usize = 64;

pub(super) struct Addresses {
    node: Arc<RunningNode>,
    known: Vec<String>,
    /// As saved.
    voters: Vec<KnownMemberRecord>,
    changes: watch::Receiver<u64>,
}

impl Addresses {
    pub(super) fn new(node: Arc<RunningNode>) -> Self {
        let known = node.dir.voter_addresses();
        node.core.raft.add_known_addresses(known.clone());
        let voters = node.dir.saved_voters().unwrap_or_default();
        Self { changes: node.core.raft.watch_members(), known, voters, node }
    }
}

impl Job for Addresses {
    // The load balancer's name can change without a change of members. In a rehearsal, it leads to production.
    const SPEC: Spec = Spec::new(
        "voter-addresses",
        Scope::Member,
        "Check that the member can write to its data directory.",
    )
    .external()
    .every(Duration::from_mins(1))
    .logs_as("addresses.write");

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        let mut voters = known_members(control.raft());
        voters.retain(|member| member.role == SeedRole::Voter);
        if voters != self.voters {
            self.node.dir.write_voters(&voters)?;
            self.voters = voters;
        }
        let found = current_addresses(&self.node);
        if found.iter().any(|address| !self.known.contains(address)) {
            let known = merge(self.known.clone(), found);
            control.raft().add_known_addresses(known.clone());
            self.node.dir.write_voter_addresses(&known)?;
            self.known = known;
        }
        Ok(Next::Idle)
    }

    async fn event(&mut self, _: &Control) {
        if self.changes.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

/// The current addresses of the voters, and those of their load balancer.
fn current_addresses(node: &RunningNode) -> Vec<String> {
    let members = node.core.raft.members();
    let mut found: Vec<String> = members
        .members
        .values()
        .filter(|member| member.voter)
        .map(|member| member.info.peer_address.clone())
        .collect();
    let port = found.first().and_then(|address| address.rsplit_once(':')).map(|(_, port)| port);
    let Some(port) = port.map(str::to_owned) else { return found };
    let names = node.core.state.read(|view| {
        let cluster = view.state.newest_certificate(CLUSTER_CERT);
        cluster.map_or_default(|(_, record)| record.certificate.configured_names.clone())
    });
    found.extend(
        names.iter().filter(|name| !name.contains(':')).map(|name| format!("{name}:{port}")),
    );
    found
}

/// All addresses, the newest last.
fn merge(mut known: Vec<String>, found: Vec<String>) -> Vec<String> {
    known.retain(|address| !found.contains(address));
    known.extend(found);
    let surplus = known.len().saturating_sub(ADDRESSES_MAX);
    known.split_off(surplus)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_of_former_voters_are_kept_up_to_the_limit() {
        let text = |names: &[&str]| names.iter().map(|&name| name.to_owned()).collect::<Vec<_>>();
        assert_eq!(merge(text(&["a", "b"]), text(&["b", "c"])), text(&["a", "b", "c"]));
        assert_eq!(merge(text(&["a", "b"]), text(&["a"])), text(&["b", "a"]));
        let many = (0..ADDRESSES_MAX).map(|number| number.to_string()).collect();
        let known = merge(many, text(&["new"]));
        assert_eq!((known.len(), known[0].as_str()), (ADDRESSES_MAX, "1"));
    }
}
