//! Puts each node on loopback into a region of its own, behind a relay. This needs no privileges.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use conclave_server::membership::seed::SeedRole;
use conclave_toolbox::relay::{Link, Relay};

use super::node::{NodeProcess, PEER_PORT};

/// The port that the nodes advertise to their peers.
pub(super) const RELAY_PORT: u16 = 7444;
const LOCAL: Link = Link::distant(0, 0);
pub(crate) const BETWEEN_VOTERS: Link = Link::distant(30, 0);
const TO_FOLLOWER: Link = Link::distant(150, 10);

/// The links between the nodes. They have no delay until [`Self::set_distant`] is called.
#[derive(Default)]
pub(crate) struct Regions {
    /// The bytes per second of a follower's links; 0 while there is no delay.
    follower_rate: Arc<AtomicU64>,
    relays: Vec<Relay>,
}

impl Regions {
    pub(super) async fn connect(&mut self, nodes: &[NodeProcess]) -> std::io::Result<()> {
        let followers = nodes.iter().filter(|node| node.spec.role == SeedRole::Follower);
        let followers: Vec<IpAddr> = followers.map(|node| node.spec.address).collect();
        for address in nodes.iter().map(|node| node.spec.address) {
            let (rate, followers) = (Arc::clone(&self.follower_rate), followers.clone());
            let link = move |caller| {
                let rate = rate.load(Ordering::Relaxed);
                if rate == 0 {
                    LOCAL
                } else if followers.contains(&caller) || followers.contains(&address) {
                    Link { rate, ..TO_FOLLOWER }
                } else {
                    BETWEEN_VOTERS
                }
            };
            let [listen, node] = [RELAY_PORT, PEER_PORT].map(|port| SocketAddr::new(address, port));
            self.relays.push(Relay::start(listen, node, link).await?);
        }
        Ok(())
    }

    /// Adds the delays, and limits the links of followers to this many bytes per second.
    pub(crate) fn set_distant(&self, follower_rate: u64) {
        self.follower_rate.store(follower_rate, Ordering::Relaxed);
    }

    pub(crate) fn set_local(&self) {
        self.set_distant(0);
    }
}
