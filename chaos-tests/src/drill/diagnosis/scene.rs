//! The cluster during one fault, and the steps that several faults share.

use std::any::Any;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use crate::drill::bit_rot::{Damage, data_files};
use crate::process::cluster::{Cluster, run_conclave};
use crate::process::command::{HarnessError, run_command};
use crate::process::node::{NodeProcess, NodeSpec, Program};
use crate::rng::Rng;

pub(super) type Done = Result<(), HarnessError>;

pub(super) struct Scene<'a> {
    pub(super) cluster: &'a mut Cluster,
    pub(super) victim: usize,
    /// Another voter: the leader, unless that is the victim.
    pub(super) observer: usize,
    pub(super) secret: Arc<str>,
    /// Sockets, pipes and processes that are part of the fault.
    pub(super) held: Vec<Box<dyn Any + Send + Sync>>,
}

impl<'a> Scene<'a> {
    pub(super) async fn new(
        cluster: &'a mut Cluster,
        hits_leader: bool,
        secret: Arc<str>,
    ) -> Result<Self, HarnessError> {
        let leader = cluster.wait_leader(None).await?;
        let standby = (leader + 1) % cluster.nodes.len();
        let (victim, observer) = if hits_leader { (leader, standby) } else { (standby, leader) };
        Ok(Self { cluster, victim, observer, secret, held: Vec::new() })
    }

    pub(super) fn node(&mut self) -> &mut NodeProcess {
        &mut self.cluster.nodes[self.victim]
    }

    pub(super) fn spec(&self) -> &NodeSpec {
        &self.cluster.nodes[self.victim].spec
    }

    /// A path on the victim's disk.
    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.spec().folder.join(name)
    }

    /// A disk shows its faults only when it is used.
    pub(super) async fn write_a_little(&self) {
        if let Ok(client) = self.cluster.client(self.observer) {
            let request = client.request(self.cluster.admin.write_request(&self.secret, "value"));
            drop(timeout(Duration::from_secs(1), request).await);
        }
    }

    /// Runs a shell script in the victim's directory and network namespace.
    pub(super) fn shell(&self, script: &str) -> Done {
        let script = format!("cd {}; {script}", self.spec().folder.display());
        self.cluster.network()?.run_in_namespace(self.spec().number(), &["sh", "-ec", &script])
    }

    pub(super) async fn conclave(&self, arguments: &[&str]) -> Done {
        let config = self.spec().config();
        let config = config.to_string_lossy();
        let arguments = [arguments, &["--config", &config]].concat();
        run_conclave(self.spec(), &Program::this()?, &arguments).await.map(drop)
    }

    /// Ends the victim's process, if it still runs.
    pub(super) async fn stop(&mut self) {
        if self.node().has_ended().is_some() || self.node().kill().await.is_err() {
            drop(self.node().reap().await);
        }
    }

    pub(super) async fn restart(&mut self) -> Done {
        self.restart_in(&[]).await
    }

    pub(super) async fn restart_in(&mut self, wrapper: &[&str]) -> Done {
        self.stop().await;
        self.node().wrapper = wrapper.iter().map(|&word| word.to_owned()).collect();
        self.node().start()
    }

    pub(super) async fn rebuild(&mut self) -> Done {
        self.stop().await;
        self.cluster.rebuild(self.victim).await
    }

    pub(super) fn heal_network(&self) -> Done {
        self.cluster.network()?.heal(self.spec().number())
    }

    /// Stops the victim, zeroes a sector of each of its files with this extension below a directory, and starts it.
    pub(super) async fn damage(&mut self, directory: &str, extension: &str) -> Done {
        self.conclave(&["cluster", "snapshot"]).await?;
        self.stop().await;
        for file in data_files(&self.spec().data().join(directory))? {
            if file.extension().is_some_and(|found| found == extension) {
                Damage::ZeroedSector.apply(&file, &mut Rng::new(1))?;
            }
        }
        self.node().start()
    }

    /// Shapes the traffic to the victim; `None` removes the limit.
    pub(super) fn limit_bandwidth(&self, rate: Option<&str>) -> Done {
        let network = self.cluster.network()?;
        let (hub, link) = (network.hub(), network.link(self.spec().number()));
        let queue = rate.map_or_else(
            || format!("del dev {link} root"),
            |rate| format!("replace dev {link} root tbf rate {rate} burst 8kb latency 200ms"),
        );
        run_command(&["ip", "netns", "exec", &hub, "sh", "-c", &format!("tc qdisc {queue}")])
            .map(drop)
    }
}
