//! The options of a development cluster, and the layout of nodes that results from them.

use std::ffi::OsString;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use conclave_common::exit::{Context, Exit, Failure};
use conclave_server::membership::seed::SeedRole;

use super::layout::{Layout, NodeLayout, RaftTiming, free_addresses};

/// How to start this program again as a child process.
#[derive(Debug, Clone)]
pub struct Reexec {
    /// The program.
    pub program: PathBuf,
    /// Arguments that make it behave as `conclave`.
    pub prefix_args: Vec<OsString>,
}

impl Reexec {
    /// The running program, with `prefix_args` before its arguments. The path goes through `/proc`, so that nodes
    /// keep running this version even if a rebuild replaces the file.
    pub fn current(prefix_args: Vec<OsString>) -> Self {
        let pid = std::process::id();
        Self { program: PathBuf::from(format!("/proc/{pid}/exe")), prefix_args }
    }
}

/// The options for a new node.
#[derive(Debug, Clone)]
pub struct NodeOptions {
    /// Its name, unique in the cluster.
    pub name: String,
    /// Its role. The first node must be a voter.
    pub role: SeedRole,
    /// Its site, if the cluster has sites. The site of the first node starts as the active one.
    pub site: Option<String>,
    /// Address to bind; the ports are fixed unless it is loopback.
    pub bind: IpAddr,
    /// A command that runs the node, such as `ip netns exec n1`.
    pub command_prefix: Vec<OsString>,
    /// Its directory; by default a directory with its name in that of the cluster.
    pub home: Option<PathBuf>,
}

impl NodeOptions {
    /// A node on loopback.
    pub fn loopback(name: impl Into<String>, role: SeedRole) -> Self {
        Self {
            name: name.into(),
            role,
            site: None,
            bind: IpAddr::V4(Ipv4Addr::LOCALHOST),
            command_prefix: Vec::new(),
            home: None,
        }
    }

    pub(super) fn layout(
        &self,
        folder: &Path,
        (peer, api): (SocketAddr, SocketAddr),
    ) -> NodeLayout {
        NodeLayout {
            name: self.name.clone(),
            role: self.role,
            site: self.site.clone(),
            peer,
            api,
            home: self.home.clone().unwrap_or_else(|| folder.join(&self.name)),
        }
    }
}

/// The options for a new cluster.
#[derive(Debug, Clone)]
pub struct ClusterOptions {
    /// Directory for all data; by default a temporary one, which is removed with the cluster.
    pub dir: Option<PathBuf>,
    /// The nodes; the first one creates the cluster.
    pub nodes: Vec<NodeOptions>,
    /// The account to create.
    pub account: String,
    /// How to start nodes.
    pub reexec: Reexec,
    /// The setting `console.files` of the nodes.
    pub console_files: Option<PathBuf>,
    /// Raft timing.
    pub timing: RaftTiming,
    /// Additional environment variables for the nodes.
    pub environment: Vec<(OsString, OsString)>,
}

impl ClusterOptions {
    /// `voters` and `followers` on loopback: `n1`…, `f1`….
    pub fn loopback(voters: u8, followers: u8, reexec: Reexec) -> Self {
        let nodes = (1..=voters)
            .map(|number| NodeOptions::loopback(format!("n{number}"), SeedRole::Voter))
            .chain(
                (1..=followers)
                    .map(|number| NodeOptions::loopback(format!("f{number}"), SeedRole::Follower)),
            )
            .collect();
        Self {
            dir: None,
            nodes,
            account: "dev".to_owned(),
            reexec,
            console_files: None,
            timing: RaftTiming::default(),
            environment: Vec::new(),
        }
    }

    /// As [`Self::loopback`], with `voters` in each of two sites: `a1`…, `b1`….
    pub fn two_sites(voters: u8, followers: u8, reexec: Reexec) -> Self {
        let voters = ["a", "b"].into_iter().flat_map(|site| {
            (1..=voters).map(move |number| NodeOptions {
                site: Some(site.to_owned()),
                ..NodeOptions::loopback(format!("{site}{number}"), SeedRole::Voter)
            })
        });
        let options = Self::loopback(0, followers, reexec);
        Self { nodes: voters.chain(options.nodes).collect(), ..options }
    }
}

/// Reuses the layout of an earlier run if it has the same nodes. Rewrites their configuration files, so that new
/// timing options or a moved directory take effect.
pub(super) fn reuse_layout(
    mut layout: Layout,
    options: &ClusterOptions,
) -> Result<Layout, Failure> {
    let before: Vec<_> = layout.nodes.iter().map(|node| (&node.name, node.role)).collect();
    let now: Vec<_> = options.nodes.iter().map(|node| (&node.name, node.role)).collect();
    if before != now {
        let had_sites = layout.nodes.iter().any(|node| node.site.is_some());
        let wants_sites = options.nodes.iter().any(|node| node.site.is_some());
        let (sites, flag) = match (had_sites, wants_sites) {
            (true, _) => (" in two sites", "--sites, "),
            (false, true) => (" in one site", "--sites, "),
            (false, false) => ("", ""),
        };
        let count = |role| before.iter().filter(|(_, of)| *of == role).count();
        return Err(Failure::new(
            Exit::Usage,
            format!(
                "the directory contains a cluster of {} voters{sites} and {} followers; \
                 set {flag}--voters and --followers to match, or use a different directory",
                count(SeedRole::Voter),
                count(SeedRole::Follower)
            ),
        ));
    }
    if let Some(folder) = &options.dir {
        let folder =
            std::fs::canonicalize(folder).context(Exit::Configuration, folder.display())?;
        for (stored, node) in layout.nodes.iter_mut().zip(&options.nodes) {
            stored.home = node.home.clone().unwrap_or_else(|| folder.join(&stored.name));
        }
    }
    let names = certificate_names(&layout.nodes);
    for node in &layout.nodes {
        node.write_config(&names, options.timing, options.console_files.as_deref())?;
    }
    Ok(layout)
}

pub(super) fn create_layout(folder: &Path, options: &ClusterOptions) -> Result<Layout, Failure> {
    if options.nodes.first().is_none_or(|node| node.role != SeedRole::Voter) {
        return Err(Failure::new(Exit::Usage, "the first node must be a voter"));
    }
    let binds: Vec<IpAddr> = options.nodes.iter().map(|node| node.bind).collect();
    let nodes: Vec<NodeLayout> = options
        .nodes
        .iter()
        .zip(free_addresses(&binds)?)
        .map(|(node, addresses)| node.layout(folder, addresses))
        .collect();
    let names = certificate_names(&nodes);
    for node in &nodes {
        node.write_config(&names, options.timing, options.console_files.as_deref())?;
    }
    let layout = Layout {
        account: options.account.clone(),
        admin_key: None,
        nodes,
        joined: 0,
        policy_loaded: false,
        edges: Vec::new(),
    };
    layout.write(folder)?;
    Ok(layout)
}

/// The names in the cluster certificate: loopback, and every address in use.
pub(super) fn certificate_names(nodes: &[NodeLayout]) -> Vec<String> {
    let mut names = vec!["localhost".to_owned(), "127.0.0.1".to_owned(), "::1".to_owned()];
    for node in nodes {
        let address = node.api.ip().to_string();
        if !names.contains(&address) {
            names.push(address);
        }
    }
    names
}
