//! Spreads the nodes of a [`NodeNetwork`] over three distant locations.
//!
//! Each location has a bridge, with a delayed link to each of the others and a direct link to the network's own bridge.
//! The harness and the load balancer are therefore close to every node. The ports of these links are isolated from each
//! other, so no frame crosses two links. VDE's `wirefilter` adds the delay, because not every kernel has netem.

use std::process::Stdio;
use std::time::Duration;

use tempfile::TempDir;
use tokio::process::Child;

use super::command::{HarnessError, child_command, run_command};
use super::network::NodeNetwork;
use super::poll::poll_until;

/// The round trip between any two locations.
pub(crate) const ROUND_TRIP: Duration = Duration::from_millis(100);
const START_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Location {
    A,
    B,
    Elsewhere,
}

impl Location {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::A => "a",
            Self::B => "b",
            Self::Elsewhere => "c",
        }
    }

    fn bridge(self) -> String {
        format!("br-{}", self.name())
    }

    fn tap_to(self, other: Self) -> String {
        format!("tap-{}{}", self.name(), other.name())
    }
}

/// The links between the locations. Their devices are removed with the network.
pub(crate) struct Wan {
    hub: String,
    relays: Vec<Child>,
    sockets: TempDir,
}

impl Wan {
    pub(crate) async fn create(network: &NodeNetwork) -> Result<Self, HarnessError> {
        use Location::{A, B, Elsewhere};
        let mut wan = Self { hub: network.hub(), relays: Vec::new(), sockets: TempDir::new()? };
        for location in [A, B, Elsewhere] {
            let (name, bridge) = (location.name(), location.bridge());
            ip(&wan.hub, &format!("link add {bridge} up type bridge"))?;
            ip(&wan.hub, &format!("link add to-{name} type veth peer name from-{name}"))?;
            wan.add_isolated_port(&format!("to-{name}"), "br0")?;
            wan.add_isolated_port(&format!("from-{name}"), &bridge)?;
        }
        for (one, other) in [(A, B), (A, Elsewhere), (B, Elsewhere)] {
            wan.link(one, other).await?;
        }
        Ok(wan)
    }

    pub(crate) fn place(
        &self,
        network: &NodeNetwork,
        node: u8,
        location: Location,
    ) -> Result<(), HarnessError> {
        // A routed link needs no address resolution after an outage, so this one must not either.
        ip(
            &network.namespace(node),
            "ntable change name arp_cache dev eth0 base_reachable 36000000",
        )?;
        ip(&self.hub, &format!("link set {} master {}", network.link(node), location.bridge()))
    }

    /// Drops all frames between A and B, except those that are already on their way.
    pub(crate) fn cut(&self) -> Result<(), HarnessError> {
        self.blackhole("add")
    }

    pub(crate) fn heal(&self) -> Result<(), HarnessError> {
        self.blackhole("del")
    }

    /// The processes that carry the frames.
    pub(crate) fn pids(&self) -> impl Iterator<Item = u32> {
        self.relays.iter().filter_map(Child::id)
    }

    fn blackhole(&self, action: &str) -> Result<(), HarnessError> {
        for tap in [Location::A.tap_to(Location::B), Location::B.tap_to(Location::A)] {
            run_command(&[
                "tc",
                "-n",
                &self.hub,
                "qdisc",
                action,
                "dev",
                &tap,
                "root",
                "blackhole",
            ])?;
        }
        Ok(())
    }

    async fn link(&mut self, one: Location, other: Location) -> Result<(), HarnessError> {
        let (near, far) = (one.tap_to(other), other.tap_to(one));
        for (tap, location) in [(&near, one), (&far, other)] {
            ip(&self.hub, &format!("tuntap add dev {tap} mode tap"))?;
            self.add_isolated_port(tap, &location.bridge())?;
        }
        let socket = self.sockets.path().join(&near);
        self.relay("vde_switch", &["--hub", "--tap", &near, "--sock", &socket.to_string_lossy()])?;
        poll_until(START_TIMEOUT, async || Ok(socket.join("ctl").metadata()?)).await?;
        self.wait_forwarding(&near).await?;
        let ends = format!("{}:tap://{far}", socket.display());
        self.relay("wirefilter", &["-v", &ends, "-d", &(ROUND_TRIP / 2).as_millis().to_string()])?;
        self.wait_forwarding(&far).await
    }

    fn relay(&mut self, program: &str, args: &[&str]) -> Result<(), HarnessError> {
        let mut command = child_command(&conclave_toolbox::program(program)?, Some(&self.hub));
        // Both programs exit at the end of their input.
        command.args(args).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        self.relays.push(command.spawn()?);
        Ok(())
    }

    async fn wait_forwarding(&self, tap: &str) -> Result<(), HarnessError> {
        poll_until(START_TIMEOUT, async || {
            let link = run_command(&["ip", "-n", &self.hub, "-details", "link", "show", tap])?;
            let is_ready = link.contains("state forwarding");
            is_ready.then_some(()).ok_or_else(|| HarnessError(format!("VDE has not opened {tap}")))
        })
        .await
    }

    fn add_isolated_port(&self, port: &str, bridge: &str) -> Result<(), HarnessError> {
        ip(&self.hub, &format!("link set {port} master {bridge}"))?;
        ip(&self.hub, &format!("link set {port} up type bridge_slave isolated on"))
    }
}

fn ip(namespace: &str, words: &str) -> Result<(), HarnessError> {
    let command: Vec<&str> = ["ip", "-n", namespace].into_iter().chain(words.split(' ')).collect();
    run_command(&command).map(drop)
}
