//! Answers the requests of pods for seeds, through the admin socket of the leader.

use std::path::Path;

use conclave_common::exit::{Exit, Failure};
use conclave_operations::{IssueSeed, RemoveMember};
use conclave_server::admin::client;
use conclave_server::admin::protocol::AdminStatus;
use conclave_server::membership::seed::{Seed, SeedRole};
use tokio::time::sleep;

use super::seed_secret::{POLL_EVERY, SeedSecret};

const SEED_LIFE_S: u32 = 600;

/// Answers requests whenever the node in `data` is the leader. Never returns.
pub(crate) async fn issue_seeds(
    data: &Path,
    voters: &SeedSecret,
    followers: &SeedSecret,
    follower_names: &[String],
) {
    let issuers = [
        Issuer { data, secret: voters, role: SeedRole::Voter, host_names: &[] },
        Issuer { data, secret: followers, role: SeedRole::Follower, host_names: follower_names },
    ];
    loop {
        sleep(POLL_EVERY).await;
        // A server that does not answer has the reason in its own log.
        let Ok(status) = client::status(data).await else { continue };
        if status.leader != Some(status.node_id) {
            continue;
        }
        for issuer in &issuers {
            if let Err(error) = issuer.answer_requests(&status).await {
                tracing::warn!(%error, "kubernetes.seeds failed");
            }
        }
    }
}

struct Issuer<'a> {
    data: &'a Path,
    secret: &'a SeedSecret,
    role: SeedRole,
    host_names: &'a [String],
}

impl Issuer<'_> {
    /// `status` is older than the requests, so a member in it whose name is requested has lost its data.
    async fn answer_requests(&self, status: &AdminStatus) -> Result<(), Failure> {
        let entries = self.secret.read().await?;
        match entries.cluster_id() {
            None => self.secret.record_cluster(&status.cluster_id).await?,
            Some(id) if id == status.cluster_id => {}
            Some(id) => {
                let text = format!(
                    "cluster-id in the Secret is {id}, but this cluster is {}; make sure that only \
                     one cluster is running, and then delete cluster-id from the Secret",
                    status.cluster_id
                );
                return Err(Failure::new(Exit::Refused, text));
            }
        }
        for name in entries.requests() {
            match self.issue(name, status).await {
                Ok(seed) => self.secret.write_seed(&seed).await?,
                Err(error) => tracing::warn!(name, %error, "kubernetes.seed refused"),
            }
        }
        Ok(())
    }

    async fn site_of(&self, id: u64) -> Result<Option<String>, Failure> {
        let survey = client::sites_if_any(self.data).await?;
        let mut sites = survey.into_iter().flat_map(|survey| survey.sites);
        Ok(sites.find(|site| site.voters.iter().any(|voter| voter.id == id)).map(|site| site.name))
    }

    async fn issue(&self, name: &str, status: &AdminStatus) -> Result<Seed, Failure> {
        // A voter pod joins the site of the other pods of its release, one of which is this leader.
        let site = match self.role {
            SeedRole::Voter => self.site_of(status.node_id).await?,
            SeedRole::Follower => None,
        };
        if let Some(member) = status.members.iter().find(|member| member.name == name) {
            if member.role != self.role {
                let (found, asked) = (member.role.as_str(), self.role.as_str());
                let text = format!(
                    "{name} is already a {found}; use a different name for the new {asked}"
                );
                return Err(Failure::new(Exit::Refused, text));
            }
            // Its volume is empty, so it has no records to lose.
            let removal = RemoveMember {
                member: member.id.to_string(),
                lose_audit_records: true,
                confirm: None,
            };
            client::send(self.data, &removal).await?;
            tracing::info!(name, node_id = member.id, "kubernetes.member_replaced");
        }
        let request = IssueSeed {
            name: name.to_owned(),
            role: self.role,
            life_s: SEED_LIFE_S,
            group: self.host_names.first().cloned(),
            names: self.host_names.iter().skip(1).cloned().collect(),
            cidr: Vec::new(),
            site,
        };
        client::send(self.data, &request).await
    }
}
