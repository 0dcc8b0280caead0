//! Adds, starts and stops the edges of a development cluster.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use conclave_client::api::loopback::LoopbackClient;
use conclave_client::config::settings::replace_private_file;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::model::edge::EdgePhase;
use conclave_domain::model::feature_level;
use conclave_server::data_dir::NodeDir;
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::process::Process;
use super::{DevCluster, DevEdge, POLL, START_DEADLINE, STOP_DEADLINE, log_failure, run_to_end};
use crate::dev::layout::EdgeLayout;
use crate::dev::ports::reserve_port;

/// An edge in `edges.json`.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(in crate::dev) struct EdgeSnapshot {
    pub(in crate::dev) name: String,
    /// `None` while it is down.
    pub(in crate::dev) pid: Option<u32>,
    pub(in crate::dev) url: String,
    data_folder: PathBuf,
    log: PathBuf,
}

impl DevCluster {
    /// Joins edges until there are `count`, and joins again those of earlier runs that were revoked or removed.
    /// Returns the names of the edges that have joined.
    pub(in crate::dev) async fn join_edges(&mut self, count: u8) -> Result<Vec<String>, Failure> {
        let mut layouts = self.layout().edges.clone();
        for number in layouts.len() + 1..=usize::from(count) {
            let address = Ipv4Addr::LOCALHOST.into();
            let port = reserve_port(address).context(Exit::Failed, "cannot find a free port")?;
            let (name, api) = (format!("edge-{number}"), SocketAddr::new(address, port));
            layouts.push(EdgeLayout { name, api, home: PathBuf::new() });
        }
        if layouts.is_empty() {
            return Ok(Vec::new());
        }
        let leader = self.leader().await.unwrap_or(0);
        self.wait_feature_level(leader, feature_level::EDGES).await?;
        let known = self.status(leader).await?.edges;
        let urls: Vec<_> = self.nodes.iter().map(|node| node.layout.url()).collect();
        let mut joined = Vec::new();
        for (index, mut layout) in layouts.into_iter().enumerate() {
            layout.home = self.dir.join(&layout.name);
            let host = format!("{}:host:{}", self.account, layout.name);
            let is_stored = index < self.layout().edges.len();
            let is_joined = known.iter().any(|edge| {
                edge.summary.host == host && edge.summary.phase == EdgePhase::Joined.as_str()
            });
            if is_stored && is_joined && layout.data().exists() {
                layout.write_config(&urls)?;
            } else {
                self.join_edge(leader, &layout, &urls).await?;
                joined.push(layout.name.clone());
            }
            if !is_stored {
                let mut stored = self.layout();
                stored.edges.push(layout.clone());
                stored.write(&self.dir)?;
            }
            self.edges.push(DevEdge { layout, process: Process::default() });
        }
        Ok(joined)
    }

    async fn join_edge(
        &self,
        leader: usize,
        edge: &EdgeLayout,
        urls: &[String],
    ) -> Result<(), Failure> {
        if edge.home.exists() {
            std::fs::remove_dir_all(&edge.home).context(Exit::Failed, edge.home.display())?;
        }
        edge.write_config(urls)?;
        let seed = edge.home.join("join.seed");
        let (name, account) = (edge.name.as_str(), self.account.as_str());
        let names = "localhost,127.0.0.1";
        let args = ["edge", "add", name, "--account", account, "--names", names, "--replace"];
        let rest = ["--config".into(), self.config_file(leader), "--out".into(), seed.clone()];
        self.run_command(leader, &args, &rest).await?;
        let rest = ["--config".into(), edge.config(), "--seed".into(), seed.clone()];
        let joined = run_to_end(self.program(&[]), name, &["edge", "join"], &rest).await;
        if seed.exists() {
            std::fs::remove_file(&seed).context(Exit::Failed, "seed")?;
        }
        joined.map(drop)
    }

    /// Starts all edges, and waits until they are ready.
    pub(in crate::dev) async fn start_edges(&self) -> Result<(), Failure> {
        (0..self.edges.len()).try_for_each(|index| self.launch_edge(index))?;
        for DevEdge { layout, process } in &self.edges {
            let deadline = Instant::now() + START_DEADLINE;
            while let Err(failure) = check_ready(layout).await {
                let condition = if process.pid().is_none() {
                    "exited unexpectedly".to_owned()
                } else if Instant::now() >= deadline {
                    format!("is not ready: {failure}")
                } else {
                    sleep(POLL).await;
                    continue;
                };
                return Err(log_failure(&format!("{} {condition}", layout.name), &layout.log()));
            }
        }
        self.write_edges_file()
    }

    /// Starts the process of edge `index`, if it is not running.
    pub(in crate::dev) fn launch_edge(&self, index: usize) -> Result<(), Failure> {
        let DevEdge { layout, process } = &self.edges[index];
        process.launch(self.program(&[]), &layout.config(), &layout.log())
    }

    pub(in crate::dev) fn edges(&self) -> Vec<EdgeSnapshot> {
        let snapshots = self.edges.iter().map(|DevEdge { layout, process }| EdgeSnapshot {
            name: layout.name.clone(),
            pid: process.pid(),
            url: layout.url(),
            data_folder: layout.data(),
            log: layout.log(),
        });
        snapshots.collect()
    }

    /// Updates `edges.json` atomically, if there are edges.
    pub(in crate::dev) fn write_edges_file(&self) -> Result<(), Failure> {
        if self.edges.is_empty() {
            return Ok(());
        }
        let text = serde_json::to_vec_pretty(&self.edges()).context(Exit::Failed, "edges.json")?;
        replace_private_file(&self.dir.join("edges.json"), &text)
    }

    /// Edges that do not stop in time are killed.
    pub(super) async fn stop_edges(&mut self) {
        let edges = std::mem::take(&mut self.edges);
        for edge in &edges {
            edge.process.request_stop();
        }
        let deadline = Instant::now() + STOP_DEADLINE;
        for edge in edges {
            if !edge.process.wait_exited(deadline.saturating_duration_since(Instant::now())).await {
                tracing::warn!(edge = edge.layout.name, "edge did not stop in time; killing it");
            }
        }
    }
}

async fn check_ready(edge: &EdgeLayout) -> Result<(), Failure> {
    let root = NodeDir::new(&edge.data()).root_certificate();
    LoopbackClient::new(&edge.api.ip().to_string(), edge.api, &root)?.check_ready().await
}
