//! Issues seeds, which nodes need to join: from the cluster's state, and a token whose digest is in
//! the log. Used by the admin socket and by the seed service of the HTTP API.

use std::sync::{Arc, Weak};
use std::time::Duration;

use conclave_api_core::ports::{FollowerSeedRequest, SeedError, SeedIssuer};
use conclave_common::exit::{Context, Exit, Failure};
use conclave_control::{Change, ChangeError};
use conclave_domain::access::rbac::admin_role;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::outcome::reason::Reason;
use conclave_domain::model::outcome::{Outcome, Rejection};
use conclave_domain::model::records::JoinToken;
use conclave_domain::state::State;
use conclave_domain::types::id::RoleId;
use conclave_domain::types::time::Timestamp;
use conclave_operations::IssueSeed;
use conclave_policy::parse_range;
use conclave_storage::seal::Cipher;
use futures::future::BoxFuture;
use ipnet::IpNet;
use zeroize::Zeroizing;

use super::call::{Call, Perform};
use crate::cluster::certificates::install;
use crate::cluster::join::{new_token, token_digest};
use crate::cluster_ca::issuer::ClusterIssuer;
use crate::cluster_ca::plan;
use crate::config::validate_node_name;
use crate::membership::seed::{Seed, SeedRole};
use crate::running_node::RunningNode;

/// The seed to issue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SeedRequest {
    /// The name that the node must have.
    pub name: String,
    /// Its role.
    pub role: SeedRole,
    /// How long the seed is valid.
    pub valid_for: Duration,
    /// A follower's group, named after its load balancer; by default the node's own name.
    pub group: Option<String>,
    /// More names under which clients reach the follower.
    pub names: Vec<String>,
    /// Addresses that the node may join from; empty allows any.
    pub cidr: Vec<IpNet>,
    /// Groups of the caller, as asserted by an identity provider.
    pub groups: Vec<RoleId>,
    /// The site of a voter, if the cluster has sites.
    pub site: Option<String>,
}

impl Perform for IssueSeed {
    async fn perform(self, call: &mut Call<'_>) -> super::call::Outcome<Self> {
        let Self { name, role, life_s, group, names, cidr, site } = self;
        let cidr: Result<_, _> = cidr.iter().map(|range| parse_range(range)).collect();
        let cidr = cidr.context(Exit::Usage, "invalid --cidr")?;
        let (valid_for, groups) = (Duration::from_secs(life_s.into()), Vec::new());
        let request = SeedRequest { name, role, valid_for, group, names, cidr, groups, site };
        Ok(issue(call.node, Actor::Node, String::new(), request).await?)
    }
}

/// Issues a seed for one use.
///
/// # Errors
/// When the command is rejected or fails.
pub async fn issue(
    node: &RunningNode,
    actor: Actor,
    client_ip: String,
    request: SeedRequest,
) -> Result<Seed, ChangeError> {
    let SeedRequest { name, role, valid_for: life, group, names, cidr, groups, site } = request;
    if let Actor::Role(caller) = &actor {
        node.core
            .state
            .read(|view| ensure_not_exposed(view.state, caller))
            .map_err(ChangeError::Rejected)?;
    }
    let cipher = node.core.keys.cipher().ok_or_else(|| {
        Failure::new(Exit::Unavailable, "this node is sealed: it has no keyring yet")
    })?;
    prepare_member_certificate(node, &cipher, role, &name, group, &names).await?;
    let token = new_token()?;
    let life = i64::try_from(life.as_millis()).unwrap_or(i64::MAX);
    let now = node.core.control.now();
    let expires_at = Timestamp(now.0.saturating_add(life));
    let (root_pem, issued) = node.core.state.read(|view| {
        let cluster_id = &node.identity.cluster_id;
        let certificate_issuer =
            ClusterIssuer { cluster_id, state: view.state, cipher: &cipher, now };
        (plan::roots_pem(view.state), certificate_issuer.for_seed(role.into(), expires_at))
    });
    let issued = issued.context(Exit::Failed, "cannot issue the seed's certificate")?;
    let grant = JoinToken { name: name.clone(), role: role.into(), expires_at, cidr };
    let digest = token_digest(&token);
    let command = match site {
        Some(site) => Command::IssueSiteJoinToken { digest, token: grant, site },
        None => Command::IssueJoinToken { digest, token: grant },
    };
    let command = command.with_claims(groups, None);
    let (_, Outcome::Done) =
        node.core.control.commit(Change::from(command).by(actor, client_ip)).await?
    else {
        return Err(
            Failure::new(Exit::Fault, "unexpected response while creating the join token").into()
        );
    };
    let status = node.core.raft.status();
    // The passive site may be the only one left when the seed is used.
    let is_passive = |id| node.core.state.sites().is_some_and(|sites| sites.is_passive(id));
    let mut voters: Vec<_> =
        status.members.iter().filter(|member| member.voter || is_passive(member.id)).collect();
    // The leader first: it does not have to forward the request.
    voters.sort_by_key(|member| (status.leader != Some(member.id), !member.voter));
    Ok(Seed {
        version: Seed::VERSION,
        cluster_id: node.identity.cluster_id.clone(),
        name,
        role,
        token: token.to_string(),
        peers: voters.iter().map(|member| member.info.peer_address.clone()).collect(),
        root_pem,
        certificate_pem: issued.certificate_pem,
        key_pem: issued.key_pem.to_string(),
    })
}

/// A seed leads to the new root key, so it must not be available for a stolen API key. The key of `admin` matters
/// for every caller, because it can create another role.
pub(super) fn ensure_not_exposed(state: &State, caller: &RoleId) -> Result<(), Rejection> {
    let Some(compromise) = state.compromise() else { return Ok(()) };
    for role in [&admin_role(caller.account()), caller] {
        if state
            .credential(role)
            .is_some_and(|credential| compromise.has_exposed_api_key(credential))
        {
            let reason =
                format!("the API key of {role} was exposed; rotate it before you request a seed");
            return Err(Rejection::Invalid(Reason::from_text(reason)));
        }
    }
    Ok(())
}

/// Makes sure that the state has the certificate that the node receives when it joins. For a follower, it is that of
/// its group, which must list the node.
async fn prepare_member_certificate(
    node: &RunningNode,
    cipher: &Cipher,
    role: SeedRole,
    name: &str,
    group: Option<String>,
    names: &[String],
) -> Result<(), Failure> {
    if role == SeedRole::Voter && (group.is_some() || !names.is_empty()) {
        return Err(Failure::new(
            Exit::Usage,
            "a voter uses the cluster certificate: group and names are for followers only",
        ));
    }
    if role == SeedRole::Follower {
        let group = group.unwrap_or_else(|| name.to_owned());
        let now = node.core.control.clock().confirm().await?;
        let certificate = node.core.state.read(|view| {
            let cluster_id = &node.identity.cluster_id;
            let certificate_issuer = ClusterIssuer { cluster_id, state: view.state, cipher, now };
            certificate_issuer.follower_certificate(name, &group, names)
        });
        if let Some(certificate) =
            certificate.context(Exit::Failed, "cannot issue the follower's certificate")?
        {
            install(&node.core.control, cipher, &[certificate]).await?;
        }
    }
    Ok(())
}

/// Issues seeds for followers through the HTTP API.
pub struct SeedService(Weak<RunningNode>);

impl SeedService {
    /// Issues seeds of this node's cluster while the node exists.
    pub fn new(node: &Arc<RunningNode>) -> Arc<Self> {
        Arc::new(Self(Arc::downgrade(node)))
    }
}

impl SeedIssuer for SeedService {
    fn issue(
        &self,
        order: FollowerSeedRequest,
    ) -> BoxFuture<'_, Result<Zeroizing<Vec<u8>>, SeedError>> {
        Box::pin(async move {
            let unavailable = |text: &str| SeedError::Unavailable(text.to_owned());
            let node = self.0.upgrade().ok_or_else(|| unavailable("this node is stopping"))?;
            // As strict as the configuration of the joining node.
            let name = validate_node_name(order.name)
                .map_err(|error| SeedError::Invalid(error.to_string()))?;
            let request = SeedRequest {
                name,
                role: SeedRole::Follower,
                valid_for: order.lifetime,
                group: order.group,
                names: order.names,
                cidr: order.cidr,
                groups: order.groups,
                site: None,
            };
            let actor = Actor::Role(order.role);
            match issue(&node, actor, order.client_ip, request).await {
                Ok(seed) => {
                    let bytes = serde_json::to_vec_pretty(&seed);
                    bytes.map(Zeroizing::new).map_err(|_| unavailable("cannot encode the seed"))
                }
                Err(ChangeError::Rejected(rejection)) => Err(SeedError::Rejected(rejection)),
                Err(ChangeError::Failed(failure)) => {
                    let is_askers =
                        matches!(failure.exit, Exit::Usage | Exit::Refused | Exit::Failed);
                    Err(if is_askers {
                        SeedError::Invalid(failure.message)
                    } else {
                        SeedError::Unavailable(failure.message)
                    })
                }
            }
        })
    }
}
