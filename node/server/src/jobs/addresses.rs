//! Saves the addresses of voters and their load balancer in the data directory. A node that was
//! down while all voters were replaced can find the cluster there.

use std::sync::Arc;
use std::time::Duration;

use conclave_domain::cluster_ca::CLUSTER_CERT;
use tokio::time::timeout;

use crate::running_node::RunningNode;

/// Maximum number of addresses; the oldest are dropped.
const ADDRESSES_MAX: usize = 64;
/// How often to check: the load balancer's name can change without a change of members.
const LOOK_EVERY: Duration = Duration::from_mins(1);

/// Runs as long as the node.
pub async fn remember_addresses(node: Arc<RunningNode>) {
    let raft = &node.core.raft;
    let mut known = node.dir.voter_addresses();
    raft.add_known_addresses(known.clone());
    let mut changes = raft.watch_members();
    loop {
        let found = current_addresses(&node);
        if found.iter().any(|address| !known.contains(address)) {
            known = merge(known, found);
            raft.add_known_addresses(known.clone());
            if let Err(error) = node.dir.write_voter_addresses(&known) {
                tracing::warn!(%error, "addresses.write");
            }
        }
        if matches!(timeout(LOOK_EVERY, changes.changed()).await, Ok(Err(_))) {
            return;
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
        cluster.map(|(_, record)| record.certificate.configured_names.clone()).unwrap_or_default()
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
