//! After `cluster recover`, tells the members of the former cluster that it was replaced, so that they cannot return
//! as a second cluster. [`crate::cluster::retirement`] is the other side.

use std::sync::Arc;
use std::time::Duration;

use conclave_common::clock::SystemClock;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::digest::unhex;
use conclave_domain::time::{Clock, Timestamp};
use conclave_raft::transport::retire_call;
use conclave_raft::{CallError, Identity, Peer, Tls};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::time::sleep;

use crate::audit::events::{self, ClusterAuditEvent};
use crate::cluster::retirement::{Notice, Objection, Verdict};
use crate::cluster_ca::issuer::ClusterIssuer;
use crate::cluster_ca::plan::roots_pem;
use crate::cluster_ca::tls::peer_material;
use crate::membership::former_cluster::{FormerCluster, FormerMember};
use crate::running_node::RunningNode;

/// Most of the members never return. A certificate is valid for this long, so one is enough.
const GIVE_UP_AFTER_MS: i64 = 30 * 24 * 60 * 60_000;
const PAUSE: Duration = Duration::from_millis(500);
/// An earlier release, or a node of another cluster, logs each attempt that it refuses.
const REFUSED_PAUSE_MAX: Duration = Duration::from_mins(5);

/// Runs until no former member is left; on most nodes, there is none.
pub async fn fence_former_members(node: Arc<RunningNode>) {
    if let Err(error) = fence_all(&node).await {
        tracing::error!(%error, "cannot fence the members of the old cluster; make sure that they stay stopped");
    }
}

async fn fence_all(node: &RunningNode) -> Result<(), Failure> {
    // The file is written first, so it may be all that an interrupted recovery has left.
    let former =
        node.dir.former_cluster()?.filter(|former| former.cluster_id != node.identity.cluster_id);
    let Some(mut former) = former else { return Ok(()) };
    let sender = Sender::new(node, &former)?;
    let mut pending: FuturesUnordered<_> =
        former.members.clone().into_iter().map(|member| sender.notify(member)).collect();
    while !former.members.is_empty()
        && let Some((member, outcome)) = pending.next().await
    {
        let is_rejected = matches!(outcome, Some(Err(_)));
        // A copy must not try again: the original might be restarting at that moment.
        former.members.retain(|other| !is_rejected && *other != member);
        node.dir.save_former_cluster(&former)?;
        if let Some(outcome) = outcome {
            events::record(&node.spool, audit_event(&former.cluster_id, &member, outcome)).await;
        }
    }
    Ok(())
}

struct Sender<'a> {
    node: &'a RunningNode,
    tls: Tls,
    identity: Identity,
    notice: Vec<u8>,
    until: Timestamp,
}

impl<'a> Sender<'a> {
    fn new(node: &'a RunningNode, former: &FormerCluster) -> Result<Self, Failure> {
        let (cluster_id, cipher) = (former.cluster_id.as_str(), node.core.keys.current()?.cipher());
        let material = node.core.state.read(|view| {
            let issuer = ClusterIssuer {
                cluster_id,
                state: view.state,
                cipher: &cipher,
                now: SystemClock.now(),
            };
            let certificate = issuer
                .for_former_cluster(&former.peer_name)
                .context(Exit::Failed, "certificate")?;
            peer_material(cluster_id, &roots_pem(view.state), &certificate)
        })?;
        let key = node.with_master_key(|master| node.dir.node_key(master))?;
        let notice = Notice {
            node_id: node.identity.node_id,
            node_key: key.public_key(),
            successor: parse_id(&node.identity.cluster_id)?,
        };
        Ok(Self {
            node,
            tls: Tls::new(material).context(Exit::Failed, "TLS between nodes")?,
            identity: Identity {
                cluster: parse_id(cluster_id)?,
                node_id: 0,
                key,
                disk_state: bytes::Bytes::new(),
            },
            notice: serde_json::to_vec(&notice).context(Exit::Failed, "recovery notice")?,
            until: Timestamp(former.recovered_at.0.saturating_add(GIVE_UP_AFTER_MS)),
        })
    }

    /// Repeats the notice until the member decides. There is no outcome if it is no longer expected to return.
    async fn notify(&self, member: FormerMember) -> (FormerMember, Option<Result<(), Objection>>) {
        let peer = Peer { id: member.id, address: member.peer_address.clone() };
        let from = self.node.config().peer.listen.ip();
        let mut pause = PAUSE;
        while SystemClock.now() < self.until && !self.is_reused(&peer.address) {
            let response =
                retire_call(&self.tls, self.identity.clone(), from, &peer, self.notice.clone())
                    .await;
            pause = match response
                .map(|bytes| serde_json::from_slice(&bytes).unwrap_or(Verdict::Undecided))
            {
                Ok(Verdict::Accepted) => return (member, Some(Ok(()))),
                Ok(Verdict::Rejected(objection)) => return (member, Some(Err(objection))),
                Err(error @ CallError::Refused { .. }) => {
                    if pause == PAUSE && !self.is_reused(&peer.address) {
                        tracing::warn!(
                            name = member.name,
                            error = error.to_string(),
                            "cannot fence a member of the old cluster; if it is running, stop it"
                        );
                    }
                    (pause * 2).min(REFUSED_PAUSE_MAX)
                }
                Ok(Verdict::Undecided) | Err(_) => PAUSE,
            };
            sleep(pause).await;
        }
        (member, None)
    }

    fn is_reused(&self, address: &str) -> bool {
        self.node.core.state.read(|view| {
            view.state.cluster_members().values().any(|member| member.peer_address == address)
        })
    }
}

fn parse_id(cluster_id: &str) -> Result<[u8; 16], Failure> {
    unhex(cluster_id)
        .ok_or_else(|| Failure::new(Exit::Fault, format!("invalid cluster ID {cluster_id:?}")))
}

fn audit_event(
    cluster_id: &str,
    member: &FormerMember,
    outcome: Result<(), Objection>,
) -> ClusterAuditEvent {
    let FormerMember { id, name, .. } = member;
    let result = if outcome.is_ok() { "was fenced" } else { "was not fenced" };
    ClusterAuditEvent {
        operation: "fence",
        subject: vec![
            ("cluster", cluster_id.to_owned()),
            ("name", name.clone()),
            ("node", id.to_string()),
        ],
        client_ip: String::new(),
        message: format!("{name} of the old cluster {cluster_id} {result}"),
        error: outcome.err().map(|objection| objection.to_string()),
    }
}
