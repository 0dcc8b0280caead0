//! Answers [`SERVICE_MOVE`]. An empty body asks for this node's addresses; any other has the caller's new ones.

use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_control::Control;
use conclave_domain::model::cluster::ClusterCommand;
use conclave_domain::model::command::Command;
use conclave_domain::model::feature_level;
use conclave_domain::model::records::ClusterMember;
use conclave_raft::transport::Peer;
use conclave_raft::{CallError, PeerIdentity, PeerKind, Service, ServiceError};
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};

use crate::audit::events::{self, ClusterAuditEvent};
use crate::cluster::join::FIELD_BYTES_MAX;
use crate::cluster::peer_service::SERVICE_MOVE;
use crate::cluster_ca::node_names::check_hosts;
use crate::cluster_ca::plan::hosts;
use crate::config::Config;
use crate::running_node::RunningNode;

/// How long a member may take to answer at an address.
pub(super) const PROBE_DEADLINE: Duration = Duration::from_millis(1500);

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Addresses {
    peer_address: String,
    api_url: String,
}

impl Addresses {
    pub(super) fn of(config: &Config) -> Self {
        Self { peer_address: config.peer.advertise.clone(), api_url: config.api.url.clone() }
    }

    pub(super) fn are(&self, peer_address: &str, api_url: &str) -> bool {
        self.peer_address == peer_address && self.api_url == api_url
    }
}

impl fmt::Display for Addresses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} and {}", self.peer_address, self.api_url)
    }
}

pub(crate) fn install(node: &Arc<RunningNode>) {
    node.core.peer_service.serve(SERVICE_MOVE, Arc::new(Moves(Arc::downgrade(node))));
}

struct Moves(Weak<RunningNode>);

impl Service for Moves {
    fn call(
        &self,
        from: PeerIdentity,
        _kind: u8,
        body: Vec<u8>,
    ) -> BoxFuture<'_, Result<Vec<u8>, ServiceError>> {
        Box::pin(async move {
            let (Some(node), PeerKind::Member(id)) = (self.0.upgrade(), from.who) else {
                return Err(ServiceError("this node is stopping".to_owned()));
            };
            let invalid = |error: serde_json::Error| ServiceError(error.to_string());
            if body.is_empty() {
                return serde_json::to_vec(&Addresses::of(&node.config())).map_err(invalid);
            }
            let accepted =
                accept(&node.core.control, id, &serde_json::from_slice(&body).map_err(invalid)?)
                    .await;
            accepted.map(|()| Vec::new()).map_err(|failure| ServiceError(failure.message))
        })
    }
}

fn refuse<T>(text: String) -> Result<T, Failure> {
    Err(Failure::new(Exit::Refused, text))
}

async fn accept(control: &Control, id: u64, new: &Addresses) -> Result<(), Failure> {
    let (raft, member) = (control.raft(), check(control, id, new)?);
    let probe = |address: &str| {
        let peer = Peer { id, address: address.to_owned() };
        async move {
            let answer = raft.call_at(&peer, SERVICE_MOVE, Vec::new(), PROBE_DEADLINE).await?;
            Ok(serde_json::from_slice::<Addresses>(&answer).is_ok_and(|found| found == *new))
        }
    };
    let (at_old, at_new): (Result<_, CallError>, _) =
        tokio::join!(probe(&member.peer_address), probe(&new.peer_address));
    // A copy of a data directory must not take over from the original.
    if matches!(at_old, Ok(false) | Err(CallError::Refused { .. })) || matches!(at_new, Ok(false)) {
        return refuse(format!(
            "another process is running as {} at {}; stop it first",
            member.name, member.peer_address
        ));
    }
    at_new.context(Exit::Unavailable, "the member cannot be reached at peer.advertise")?;
    raft.locate(&Peer { id, address: new.peer_address.clone() });
    if raft.is_leader() { record(control, id, new).await } else { Ok(()) }
}

/// Returns the member as the log has it.
fn check(control: &Control, id: u64, new: &Addresses) -> Result<ClusterMember, Failure> {
    let is_plain = |text: &str| {
        text.len() <= FIELD_BYTES_MAX && text.bytes().all(|byte| byte.is_ascii_graphic())
    };
    if !is_plain(&new.peer_address)
        || !is_plain(&new.api_url)
        || !new.api_url.starts_with("https://")
    {
        return refuse(format!(
            "use an https:// URL, and addresses of at most {FIELD_BYTES_MAX} ASCII characters"
        ));
    }
    control.state().read(|view| {
        let Some(member) = view.state.cluster_members().get(&id) else {
            return refuse(format!("node {id} is not a member"));
        };
        let hosts = hosts(&new.api_url, &new.peer_address);
        check_hosts(view.state, &hosts, control.now())
            .context(Exit::Refused, "the cluster's CA")?;
        Ok(member.clone())
    })
}

/// Commits the addresses of a member, unless the log has them.
pub(super) async fn record(control: &Control, id: u64, new: &Addresses) -> Result<(), Failure> {
    let old = check(control, id, new)?;
    if new.are(&old.peer_address, &old.api_url) {
        return Ok(());
    }
    if control.state().read(|view| view.state.feature_level()) < feature_level::CLUSTER_SETTINGS {
        let level = feature_level::CLUSTER_SETTINGS;
        return refuse(format!(
            "new addresses are recorded from feature level {level}; finish the upgrade of the cluster"
        ));
    }
    let event = ClusterAuditEvent {
        operation: "move-member",
        subject: vec![("node", id.to_string()), ("name", old.name.clone())],
        client_ip: String::new(),
        message: format!(
            "{} moved from {} and {} to {new}",
            old.name, old.peer_address, old.api_url
        ),
        error: None,
    };
    let (peer_address, api_url) = (new.peer_address.clone(), new.api_url.clone());
    let command = ClusterCommand::MoveMember { node: id, peer_address, api_url };
    events::commit(control, Command::Cluster(command), event).await.map(drop)
}
