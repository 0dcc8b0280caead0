//! Puts each node on loopback into a region of its own, behind a relay. This needs no privileges.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use conclave_server::membership::seed::SeedRole;
use conclave_toolbox::relay::{Link, Relay};

use super::node::{NodeProcess, PEER_PORT};

/// The port that the nodes advertise to their peers.
pub(super) const RELAY_PORT: u16 = 7444;
const LOCAL: Link = Link::distant(0, 0);
const BETWEEN_VOTERS: Link = Link::distant(30, 0);
const TO_FOLLOWER: Link = Link { rate: 12_500_000, ..Link::distant(150, 10) };

/// The links between the nodes. They have no delay until [`Self::set_distant`] is called.
#[derive(Default)]
pub(crate) struct Regions {
    is_distant: Arc<AtomicBool>,
    relays: Vec<Relay>,
}

impl Regions {
    pub(super) async fn connect(&mut self, nodes: &[NodeProcess]) -> std::io::Result<()> {
        let followers = nodes.iter().filter(|node| node.spec.role == SeedRole::Follower);
        let followers: Vec<IpAddr> = followers.map(|node| node.spec.address).collect();
        for address in nodes.iter().map(|node| node.spec.address) {
            let (is_distant, followers) = (Arc::clone(&self.is_distant), followers.clone());
            let link = move |caller| {
                if !is_distant.load(Ordering::Relaxed) {
                    LOCAL
                } else if followers.contains(&caller) || followers.contains(&address) {
                    TO_FOLLOWER
                } else {
                    BETWEEN_VOTERS
                }
            };
            let [listen, node] = [RELAY_PORT, PEER_PORT].map(|port| SocketAddr::new(address, port));
            self.relays.push(Relay::start(listen, node, link).await?);
        }
        Ok(())
    }

    pub(crate) fn set_distant(&self, is_distant: bool) {
        self.is_distant.store(is_distant, Ordering::Relaxed);
    }
}
