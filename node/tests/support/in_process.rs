//! Nodes that run inside the test's process, without their background jobs.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use conclave_api_core::audit::{Outcome, Record, Severity};
use conclave_control::Supervisor;
use conclave_domain::model::command::Actor;
use conclave_domain::types::time::Timestamp;
use conclave_pki::CaService;
use conclave_server::cluster::join::join;
use conclave_server::config::Config;
use conclave_server::jobs::all_jobs;
use conclave_server::membership::seed::{Seed, SeedRole};
use conclave_server::operations::seeds::{self, SeedRequest};
use conclave_server::running_node::RunningNode;

/// Waits until a condition is true.
pub(crate) async fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    for _ in 0..3000 {
        if holds() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    panic!("{what} did not come true");
}

/// Writes the configuration of a node, with a free port.
pub(crate) fn write_config(folder: &Path, name: &str, audit: &str) -> PathBuf {
    let path = folder.join("conclave.toml");
    let peer = conclave::dev::reserve_port(std::net::Ipv4Addr::LOCALHOST.into()).unwrap();
    let text = format!(
        "[node]\ndisk_reserve_mb = 64\n\
         name = \"{name}\"\ndata = \"data\"\nmaster_key_file = \"master.key\"\n\
         [api]\nlisten = \"127.0.0.1:0\"\nurl = \"https://localhost:1\"\n\
         [peer]\nlisten = \"127.0.0.1:{peer}\"\n[audit]\n{audit}\n"
    );
    std::fs::write(&path, text).unwrap();
    path
}

/// Starts a cluster of one node without its background jobs. `audit` is the section of its configuration; `prepare`
/// gets the directory of its audit spool before the start.
pub(crate) async fn start_single_node(
    audit: &str,
    prepare: impl FnOnce(&Path),
) -> (tempfile::TempDir, Arc<RunningNode>) {
    let folder = tempfile::tempdir().unwrap();
    let path = write_config(folder.path(), "n1", audit);
    let mut init = Command::new(env!("CARGO_BIN_EXE_conclave"));
    init.args(["cluster", "init", "--config"]).arg(&path);
    assert!(init.output().unwrap().status.success());
    let spool = folder.path().join("data/audit");
    std::fs::create_dir_all(&spool).unwrap();
    prepare(&spool);
    let config = Config::load(&path).unwrap();
    let node = Arc::new(RunningNode::build(&config, None).await.unwrap());
    wait_until("leadership", || node.core.raft.status().leader == Some(1)).await;
    (folder, node)
}

pub(crate) async fn issue_seed(node: &Arc<RunningNode>, name: &str, role: SeedRole) -> Seed {
    let request = SeedRequest {
        name: name.to_owned(),
        role,
        valid_for: Duration::from_mins(1),
        group: None,
        names: Vec::new(),
        cidr: Vec::new(),
        groups: Vec::new(),
        site: None,
    };
    seeds::issue(node, Actor::Node, String::new(), request).await.unwrap()
}

/// An audit record without meaning.
pub(crate) fn record(at: Timestamp) -> Record {
    Record {
        at,
        request_id: "r".to_owned(),
        message_id: "fetch",
        operation: "fetch".into(),
        outcome: Outcome::Success,
        severity: Severity::Info,
        user: None,
        authenticator: None,
        service: None,
        subject: Vec::new(),
        client_ip: "::1".to_owned(),
        policy: None,
        message: "m".to_owned(),
    }
}

/// Runs the named jobs of a node until the result is dropped.
pub(crate) fn run_jobs(node: &Arc<RunningNode>, names: &[&str]) -> Supervisor {
    let cas = CaService::new(Arc::<RunningNode>::downgrade(node));
    let rows: Vec<_> =
        all_jobs(node, &cas).into_iter().filter(|row| names.contains(&row.name())).collect();
    assert_eq!(rows.len(), names.len(), "unknown job in {names:?}");
    Supervisor::start(&node.core.control, rows)
}

/// Voters that run only the jobs with which they form a cluster. The first one leads.
pub(crate) struct Voters {
    pub(crate) nodes: Vec<Arc<RunningNode>>,
    jobs: Vec<Supervisor>,
    _folders: Vec<tempfile::TempDir>,
}

pub(crate) async fn start_voters(count: usize) -> Voters {
    let (folder, first) = start_single_node("", |_| {}).await;
    let mut jobs = vec![run_jobs(&first, &["membership", "autopilot"])];
    let (mut nodes, mut folders) = (vec![first.clone()], vec![folder]);
    for name in (2..=count).map(|number| format!("n{number}")) {
        let folder = tempfile::tempdir().unwrap();
        let config = Config::load(&write_config(folder.path(), &name, "")).unwrap();
        join(&config, &issue_seed(&first, &name, SeedRole::Voter).await, None).await.unwrap();
        let node = Arc::new(RunningNode::build(&config, None).await.unwrap());
        // Only a healthy member gets a vote, and it is not healthy without its keys.
        jobs.push(run_jobs(&node, &["keyring"]));
        nodes.push(node);
        folders.push(folder);
    }
    let voters = || first.core.raft.status().members.iter().filter(|one| one.voter).count();
    wait_until("all votes", || voters() == count).await;
    Voters { nodes, jobs, _folders: folders }
}

impl Voters {
    pub(crate) async fn stop(self) {
        drop(self.jobs);
        for node in &self.nodes {
            node.core.stop().await;
        }
    }
}
