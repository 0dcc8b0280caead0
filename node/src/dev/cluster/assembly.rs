//! Creates a development cluster, lets its nodes join, and adds and removes members.

use std::ffi::OsString;
use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::model::feature_level;
use conclave_operations::{IssueSeed, NameSite, RemoveMember};
use conclave_server::admin::client as admin;
use conclave_server::membership::seed::SeedRole;
use tokio::time::{Instant, sleep};

use super::process::Process;
use super::{DevCluster, DevNode, POLL};
use crate::dev::layout::{NodeLayout, RaftTiming, free_addresses};
use crate::dev::options::{NodeOptions, certificate_names};

/// Time limit until all members have their role.
const ASSEMBLE_DEADLINE: Duration = Duration::from_mins(1);
/// Lifetime of seeds, which are used immediately.
const SEED_LIFE_S: u32 = 600;

impl DevCluster {
    pub(super) async fn assemble(&mut self) -> Result<(), Failure> {
        let joined = self.layout().joined;
        if joined == 0 {
            self.init_cluster().await?;
        }
        let joined = self.layout().joined;
        for index in 0..joined {
            self.launch(index)?;
        }
        for index in 0..joined {
            self.wait_started(index).await?;
        }
        if let (1, Some(site)) = (joined, &self.nodes[0].layout.site) {
            self.name_first_site(site).await?;
        }
        for index in joined..self.nodes.len() {
            self.join(index).await?;
        }
        self.wait_assembled().await
    }

    /// Creates the cluster with the first node, and the account.
    async fn init_cluster(&mut self) -> Result<(), Failure> {
        let account = self.account.clone();
        let args = ["cluster", "init", "--output", "json", "--account", &account, "--config"];
        let out = self.run_command(0, &args, &[self.nodes[0].layout.config()]).await?;
        let founded: conclave_server::setup::bootstrap::InitResult =
            serde_json::from_slice(&out)
                .context(Exit::Failed, "cannot parse the output of `cluster init`")?;
        let key = founded.account.map(|account| account.api_key).ok_or_else(|| {
            Failure::new(Exit::Failed, "`cluster init` did not create an account")
        })?;
        let root = conclave_server::data_dir::NodeDir::new(&self.nodes[0].layout.data())
            .root_certificate();
        std::fs::copy(root, self.cert_file())
            .context(Exit::Failed, "cannot copy the root certificate")?;
        self.admin_key.clone_from(&key);
        let mut layout = self.layout();
        layout.admin_key = Some(key);
        layout.joined = 1;
        layout.write(&self.dir)
    }

    /// If the level is not reached in time, the operation that needs it reports the error.
    pub(super) async fn wait_feature_level(&self, index: usize, level: u32) -> Result<(), Failure> {
        let deadline = Instant::now() + ASSEMBLE_DEADLINE;
        while self.status(index).await?.level < level && Instant::now() < deadline {
            sleep(POLL).await;
        }
        Ok(())
    }

    async fn name_first_site(&self, site: &str) -> Result<(), Failure> {
        self.wait_feature_level(0, feature_level::SITES).await?;
        admin::send(&self.data_dir(0), &NameSite { name: site.to_owned() }).await.map(drop)
    }

    /// Lets node `index` join and starts it.
    async fn join(&self, index: usize) -> Result<(), Failure> {
        let node = &self.nodes[index].layout;
        let seed = node.home.join("join.seed");
        // The certificate of a follower must include the names of loopback.
        let names = match node.role {
            SeedRole::Voter => Vec::new(),
            SeedRole::Follower => ["localhost", "127.0.0.1"].map(str::to_owned).to_vec(),
        };
        let founder = self.nodes[0].layout.data();
        let request = IssueSeed {
            name: node.name.clone(),
            role: node.role,
            life_s: SEED_LIFE_S,
            group: None,
            names,
            cidr: Vec::new(),
            site: node.site.clone(),
        };
        let issued = admin::send(&founder, &request).await?;
        conclave_server::membership::seed::write(&issued, &seed)?;
        let args = ["cluster", "join", "--output", "json"];
        let config = OsString::from("--config");
        let rest = [config.into(), node.config(), "--seed".into(), seed.clone()];
        let joined = self.run_command(index, &args, &rest).await;
        std::fs::remove_file(&seed).context(Exit::Failed, "seed")?;
        joined?;
        self.launch(index)?;
        self.wait_started(index).await?;
        let mut layout = self.layout();
        layout.joined = index + 1;
        layout.write(&self.dir)
    }

    /// Joins a follower with the default timing, and returns its index. It may not serve clients yet.
    pub async fn add_follower(&mut self, name: &str) -> Result<usize, Failure> {
        let options = NodeOptions::loopback(name, SeedRole::Follower);
        let layout = options.layout(&self.dir, free_addresses(&[options.bind])?[0]);
        layout.write_config(
            &certificate_names(&self.layout().nodes),
            RaftTiming::default(),
            None,
        )?;
        self.layout().nodes.push(layout.clone());
        let node = DevNode { layout, command_prefix: Vec::new(), process: Process::default() };
        let index = self.nodes.len();
        self.nodes.push(Arc::new(node));
        self.join(index).await.map(|()| index)
    }

    /// Kills the last node, removes it from the cluster, and deletes its files.
    pub async fn remove_last(&mut self) -> Result<(), Failure> {
        let index = self.nodes.len() - 1;
        self.kill(index).await?;
        let NodeLayout { name: member, home, .. } = self.nodes[index].layout.clone();
        admin::send(
            &self.data_dir(0),
            &RemoveMember { member, lose_audit_records: false, confirm: None },
        )
        .await?;
        self.nodes.pop();
        let mut layout = self.layout();
        layout.nodes.pop();
        layout.joined = index;
        layout.write(&self.dir)?;
        std::fs::remove_dir_all(&home).context(Exit::Failed, home.display())
    }

    /// Waits until all nodes are members, all voters of the active site vote, and all nodes know the leader.
    async fn wait_assembled(&self) -> Result<(), Failure> {
        let deadline = Instant::now() + ASSEMBLE_DEADLINE;
        let mut last = String::new();
        while Instant::now() < deadline {
            match self.missing_for_assembly().await {
                Ok(None) => return Ok(()),
                Ok(Some(missing)) => last = missing,
                Err(failure) => last = failure.message,
            }
            self.check_running()?;
            sleep(POLL).await;
        }
        Err(Failure::new(
            Exit::Unavailable,
            format!("the cluster was not ready within {ASSEMBLE_DEADLINE:?}: {last}"),
        ))
    }

    /// Why the cluster is not ready yet; `None` if it is.
    async fn missing_for_assembly(&self) -> Result<Option<String>, Failure> {
        let mut leaders = Vec::new();
        for index in 0..self.nodes.len() {
            let status = self.status(index).await?;
            if status.members.len() != self.nodes.len() {
                return Ok(Some(format!(
                    "{} reports {} of {} members",
                    status.name,
                    status.members.len(),
                    self.nodes.len()
                )));
            }
            for member in &status.members {
                let should_vote =
                    member.role == SeedRole::Voter && member.site == status.active_site;
                if member.votes != should_vote {
                    return Ok(Some(format!("{} is not a voter yet", member.name)));
                }
            }
            if status.sealed {
                return Ok(Some(format!("{} has no keyring yet", status.name)));
            }
            leaders.push(status.leader);
        }
        let first = leaders.first().copied().flatten();
        if first.is_none() || leaders.iter().any(|leader| *leader != first) {
            return Ok(Some("the nodes do not agree on a leader".to_owned()));
        }
        Ok(None)
    }
}
