//! A network namespace for each node, connected by a bridge. The harness is on the bridge, too, with
//! an address outside the nodes' half of the subnet, so that it still reaches a node that is isolated
//! from its peers.
//!
//! See "Fault model" in `node/docs/development/invariants.md`. Needs root, `ip` and `iptables`.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::atomic::{AtomicU32, Ordering};

use super::command::{CleanupCommands, HarnessError, run_command};

/// The number of the harness itself in the network.
pub const HARNESS_NUMBER: u8 = 254;
/// Counts the networks of this process, so that two can exist at the same time.
static NETWORKS: AtomicU32 = AtomicU32::new(0);

/// The bridge, the namespaces, and the link of the harness. All are removed on drop.
#[derive(Debug)]
pub struct NodeNetwork {
    /// Distinguishes this run from others: a byte of the subnet and part of every name.
    subnet: u8,
    tag: String,
    nodes: u8,
    /// Numbers that have a namespace.
    created: BTreeSet<u8>,
    undo: CleanupCommands,
    _claim: UnixDatagram,
}

/// Finds a subnet that no concurrent drill uses. It is taken for as long as the returned socket is open.
fn claim_subnet(id: u32) -> Result<(u8, UnixDatagram), HarnessError> {
    let claim = |subnet: u8| {
        let name = SocketAddr::from_abstract_name(format!("conclave-subnet-{subnet}")).ok()?;
        Some((subnet, UnixDatagram::bind_addr(&name).ok()?))
    };
    let mut subnets = (1..=250).cycle().skip(id as usize % 250).take(250);
    subnets.find_map(claim).ok_or_else(|| HarnessError("all subnets are in use".to_owned()))
}

/// A network fault of one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Impairment {
    /// It drops packets from one peer. For a full cut the peer must drop its packets, too.
    DropFrom {
        /// The node that drops packets.
        node: u8,
        /// The peer whose packets are dropped.
        to: u8,
    },
    /// It loses some incoming packets.
    PacketLoss {
        /// Which.
        node: u8,
        /// Loss in per cent, below 100.
        per_cent: u8,
    },
    /// It sends at most 1 Mbit/s. At most once per node.
    LowBandwidth {
        /// Which.
        node: u8,
    },
    /// Its link is down.
    LinkDown {
        /// Which.
        node: u8,
    },
}

impl NodeNetwork {
    /// Creates namespaces for that many nodes, numbered from 1.
    ///
    /// # Errors
    /// Without root, or when `ip` fails.
    pub fn create(nodes: u8) -> Result<Self, HarnessError> {
        conclave_toolbox::program("ip")?;
        conclave_toolbox::program("iptables")?;
        // Process IDs have at most 22 bits.
        let id = std::process::id() + ((NETWORKS.fetch_add(1, Ordering::Relaxed) % 2) << 22);
        let (subnet, claim) = claim_subnet(id)?;
        // Interface names have 15 characters at most.
        let tag = format!("cc{id:x}");
        let mut undo = CleanupCommands::default();
        let hub = format!("{tag}hub");
        undo.run(&["ip", "netns", "add", &hub], &["ip", "netns", "del", &hub])?;
        run_command(&["ip", "-n", &hub, "link", "add", "br0", "type", "bridge"])?;
        run_command(&["ip", "-n", &hub, "link", "set", "br0", "up"])?;
        let harness = format!("{tag}h");
        undo.run(
            &["ip", "link", "add", &harness, "type", "veth", "peer", "name", "up0", "netns", &hub],
            &["ip", "link", "del", &harness],
        )?;
        run_command(&["ip", "-n", &hub, "link", "set", "up0", "master", "br0", "up"])?;
        run_command(&[
            "ip",
            "addr",
            "add",
            &format!("10.99.{subnet}.{HARNESS_NUMBER}/24"),
            "dev",
            &harness,
        ])?;
        run_command(&["ip", "link", "set", &harness, "up"])?;
        let mut network =
            Self { subnet, tag, nodes: 0, created: BTreeSet::new(), undo, _claim: claim };
        for node in 1..=nodes {
            network.add(node)?;
            network.nodes = node;
        }
        Ok(network)
    }

    /// Creates the namespace with that number, unless it exists. Numbers below 128 are for nodes; those
    /// from 128 on stay reachable when a node is isolated from its peers.
    ///
    /// # Errors
    /// When `ip` refuses.
    pub fn add(&mut self, number: u8) -> Result<(), HarnessError> {
        if !self.created.insert(number) {
            return Ok(());
        }
        let (name, hub) = (self.namespace(number), self.hub());
        let link = self.link(number);
        let address = format!("{}/24", self.address(number));
        self.undo.run(&["ip", "netns", "add", &name], &["ip", "netns", "del", &name])?;
        run_command(&[
            "ip", "link", "add", &link, "type", "veth", "peer", "name", "eth0", "netns", &name,
        ])?;
        run_command(&["ip", "link", "set", &link, "netns", &hub])?;
        run_command(&["ip", "-n", &hub, "link", "set", &link, "master", "br0", "up"])?;
        run_command(&["ip", "-n", &name, "link", "set", "lo", "up"])?;
        run_command(&["ip", "-n", &name, "addr", "add", &address, "dev", "eth0"])?;
        run_command(&["ip", "-n", &name, "link", "set", "eth0", "up"]).map(drop)
    }

    pub(crate) fn hub(&self) -> String {
        format!("{}hub", self.tag)
    }

    /// The bridge's end of a node's link, in the hub.
    pub(crate) fn link(&self, number: u8) -> String {
        format!("{}v{number}", self.tag)
    }

    /// The namespace of a node.
    pub fn namespace(&self, node: u8) -> String {
        format!("{}n{node}", self.tag)
    }

    /// The address of a node.
    pub fn address(&self, node: u8) -> IpAddr {
        Ipv4Addr::new(10, 99, self.subnet, node).into()
    }

    /// Isolates a node from all peers in both directions. The harness still reaches it.
    ///
    /// # Errors
    /// When `iptables` refuses.
    pub fn isolate_from_peers(&self, node: u8) -> Result<(), HarnessError> {
        let peers = format!("10.99.{}.0/25", self.subnet);
        let rules = format!(
            "iptables -A INPUT -i eth0 -s {peers} -j DROP && \
             iptables -A OUTPUT -o eth0 -d {peers} -j DROP"
        );
        run_command(&["ip", "netns", "exec", &self.namespace(node), "sh", "-c", &rules]).map(drop)
    }

    /// Isolates a node completely, also from the harness and load balancers.
    ///
    /// # Errors
    /// When `iptables` refuses.
    pub fn isolate_completely(&self, node: u8) -> Result<(), HarnessError> {
        let rules = "iptables -A INPUT -i eth0 -j DROP && iptables -A OUTPUT -o eth0 -j DROP";
        run_command(&["ip", "netns", "exec", &self.namespace(node), "sh", "-c", rules]).map(drop)
    }

    /// Ends the isolation of a node.
    ///
    /// # Errors
    /// When `iptables` refuses.
    pub fn heal(&self, node: u8) -> Result<(), HarnessError> {
        let namespace = self.namespace(node);
        run_command(&[
            "ip",
            "netns",
            "exec",
            &namespace,
            "sh",
            "-c",
            "iptables -F INPUT && iptables -F OUTPUT",
        ])
        .map(drop)
    }

    /// Adds a network fault.
    ///
    /// # Errors
    /// When `iptables`, `tc` or `ip` refuses.
    pub fn add_impairment(&self, impairment: Impairment) -> Result<(), HarnessError> {
        self.set_impairment(impairment, true)
    }

    /// Removes a network fault. If it was added twice, one remains.
    ///
    /// # Errors
    /// As [`Self::add_impairment`].
    pub fn remove_impairment(&self, impairment: Impairment) -> Result<(), HarnessError> {
        self.set_impairment(impairment, false)
    }

    fn set_impairment(&self, impairment: Impairment, on: bool) -> Result<(), HarnessError> {
        let filter = if on { "-A" } else { "-D" };
        match impairment {
            Impairment::DropFrom { node, to } => {
                let from = self.address(to).to_string();
                self.run_in_namespace(
                    node,
                    &["iptables", "-w", filter, "INPUT", "-i", "eth0", "-s", &from, "-j", "DROP"],
                )
            }
            Impairment::PacketLoss { node, per_cent } => {
                let share = format!("0.{per_cent:02}");
                let match_args = ["-m", "statistic", "--mode", "random", "--probability", &share];
                let start = ["iptables", "-w", filter, "INPUT", "-i", "eth0"];
                self.run_in_namespace(node, &[&start[..], &match_args, &["-j", "DROP"]].concat())
            }
            Impairment::LowBandwidth { node } if on => {
                let queue = ["tbf", "rate", "1mbit", "burst", "4kb", "latency", "200ms"];
                let start = ["tc", "qdisc", "replace", "dev", "eth0", "root"];
                self.run_in_namespace(node, &[&start[..], &queue].concat())
            }
            Impairment::LowBandwidth { node } => {
                self.run_in_namespace(node, &["tc", "qdisc", "del", "dev", "eth0", "root"])
            }
            Impairment::LinkDown { node } => {
                let state = if on { "down" } else { "up" };
                let (hub, link) = (self.hub(), self.link(node));
                run_command(&["ip", "-n", &hub, "link", "set", &link, state]).map(drop)
            }
        }
    }

    /// Runs a command in a node's namespace.
    pub(crate) fn run_in_namespace(&self, node: u8, command: &[&str]) -> Result<(), HarnessError> {
        let namespace = self.namespace(node);
        run_command(&[&["ip", "netns", "exec", &namespace][..], command].concat()).map(drop)
    }

    /// Whether a node can open a TCP connection to any peer. Verifies that an isolation has started or
    /// ended.
    pub fn reaches_a_peer(&self, node: u8, port: u16) -> bool {
        let reaches = |peer: u8| {
            let dial = format!("exec 3<>/dev/tcp/{}/{port}", self.address(peer));
            let namespace = self.namespace(node);
            let dial = ["ip", "netns", "exec", &namespace, "timeout", "0.2", "bash", "-c", &dial];
            run_command(&dial).is_ok()
        };
        (1..=self.nodes).filter(|peer| *peer != node).any(reaches)
    }
}
