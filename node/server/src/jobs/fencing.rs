//! After `cluster recover`, tells the members of the former cluster that it was replaced, so that they cannot return
//! as a second cluster. [`crate::cluster::retirement`] is the other side.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::panic::resume_unwind;
use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_control::{Backoff, Control, Job, Next, Scope, Spec};
use conclave_domain::types::digest::unhex;
use conclave_raft::node::resume::Host as _;
use conclave_raft::transport::{is_listening, retire_call};
use conclave_raft::{CallError, Identity, Peer, Tls};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::audit::events::{self, ClusterAuditEvent};
use crate::cluster::retirement::{Notice, Objection, Verdict};
use crate::cluster_ca::issuer::ClusterIssuer;
use crate::cluster_ca::plan::{active_root, roots_pem};
use crate::cluster_ca::tls::peer_material;
use crate::membership::former_cluster::{Boot, FormerCertificate, FormerCluster, FormerMember};
use crate::process::host::SystemHost;
use crate::running_node::RunningNode;

/// A member may return after any length of time, so the sender's certificate is replaced this often.
const RENEW_EVERY: Duration = Duration::from_hours(24);
const PAUSE: Duration = Duration::from_millis(500);
const PROBE_PAUSE: Duration = Duration::from_secs(5);
/// An earlier release, or a node of another cluster, logs each attempt that it refuses.
const REFUSED_PAUSE_MAX: Duration = Duration::from_mins(5);

pub(super) struct Fencing {
    node: Arc<RunningNode>,
    former: Option<(FormerCluster, Arc<Sender>)>,
    calls: JoinSet<(FormerMember, Result<Verdict, CallError>)>,
    called: BTreeSet<u64>,
    refusals: BTreeMap<u64, Backoff>,
}

impl Fencing {
    pub(super) fn new(node: Arc<RunningNode>) -> Self {
        let (former, calls, called, refusals) = Default::default();
        Self { node, former, calls, called, refusals }
    }

    /// The next member that has decided.
    fn next_outcome(&mut self) -> Option<(FormerMember, Result<(), Objection>)> {
        loop {
            let (member, response) = self
                .calls
                .try_join_next()?
                .unwrap_or_else(|error| resume_unwind(error.into_panic()));
            self.called.remove(&member.id);
            match response {
                Ok(Verdict::Accepted) => return Some((member, Ok(()))),
                Ok(Verdict::Rejected(objection)) => return Some((member, Err(objection))),
                Err(error @ CallError::Refused { .. }) => {
                    let new = || Backoff::new(2 * PAUSE, REFUSED_PAUSE_MAX);
                    let backoff = self.refusals.entry(member.id).or_insert_with(new);
                    if !backoff.has_failed() && !is_reused(&self.node, &member) {
                        tracing::warn!(
                            name = member.name,
                            error = error.to_string(),
                            "cannot fence a member of the old cluster; if it is running, stop it"
                        );
                    }
                    backoff.fail();
                }
                Ok(Verdict::Undecided) | Err(_) => drop(self.refusals.remove(&member.id)),
            }
        }
    }
}

impl Job for Fencing {
    const SPEC: Spec = Spec::new(
        "fencing",
        Scope::Member,
        "Make sure that the members of the cluster that `conclave cluster recover` has replaced stay stopped. If \
         that cluster is the one in use, stop this one instead.",
    )
    .problem("fencing-failed")
    .critical()
    .every(PAUSE);

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        let node = self.node.clone();
        if self.former.is_none() {
            // The file is written first, so it may be all that an interrupted recovery has left.
            let former = node.dir.former_cluster()?;
            let Some(former) = former.filter(|one| one.cluster_id != node.identity.cluster_id)
            else {
                return Ok(Next::Done);
            };
            let sender = Arc::new(Sender::new(&node, &former)?);
            self.former = Some((former, sender));
        }
        let outcome = self.next_outcome();
        let Some((former, sender)) = &mut self.former else { return Ok(Next::Done) };
        // If that fails, the old certificate may still work, and the next round tries again.
        if sender.created_at.elapsed() >= RENEW_EVERY
            && let Ok(renewed) = Sender::new(&node, former)
        {
            *sender = Arc::new(renewed);
        }
        let before = former.members.len();
        former.members.retain(|member| {
            let is_fenced = matches!(&outcome, Some((decided, Ok(()))) if decided == member);
            !is_fenced && !is_reused(&node, member)
        });
        // A copy must not try again: the original might be restarting at that moment.
        let objection = outcome.as_ref().and_then(|(_, outcome)| outcome.err());
        if let Some(objection) = objection {
            (former.refusal, self.calls) = (Some(objection.to_string()), JoinSet::new());
        }
        if former.members.len() != before || objection.is_some() {
            node.dir.save_former_cluster(former)?;
        }
        if let Some((member, outcome)) = outcome {
            events::record(control, audit_event(&former.cluster_id, &member, outcome)).await;
            return Ok(Next::After(Duration::ZERO));
        }
        if former.members.is_empty() {
            self.calls = JoinSet::new();
            return Ok(Next::Done);
        }
        if let Some(refusal) = former.refusal.clone() {
            let former = former.clone();
            return control.blocking(move || Ok(watch_refusing(&former, &refusal))).await;
        }
        for member in &former.members {
            if self.refusals.get(&member.id).is_none_or(Backoff::is_due)
                && self.called.insert(member.id)
            {
                self.calls.spawn(sender.clone().notify(member.clone()));
            }
        }
        Ok(Next::Idle)
    }
}

/// Reports the former cluster for as long as a member of it runs. The probe leaves no trace there.
fn watch_refusing(former: &FormerCluster, refusal: &str) -> Next {
    let running = former.members.iter().find(|member| is_listening(&member.peer_address));
    running.map_or(Next::After(PROBE_PAUSE), |member| {
        Next::Degraded(format!(
            "Member {} of the old cluster {} is running. That cluster has refused to be fenced \
             because {refusal}.",
            member.name, former.cluster_id
        ))
    })
}

fn is_reused(node: &RunningNode, former: &FormerMember) -> bool {
    node.core.state.read(|view| {
        view.state.cluster_members().values().any(|one| one.peer_address == former.peer_address)
    })
}

struct Sender {
    from: IpAddr,
    tls: Tls,
    identity: Identity,
    notice: Notice,
    former: FormerCluster,
    control: Control,
    created_at: Instant,
}

impl Sender {
    fn new(node: &RunningNode, former: &FormerCluster) -> Result<Self, Failure> {
        let (cluster_id, cipher) = (former.cluster_id.as_str(), node.core.keys.current()?.cipher());
        let key = node.with_master_key(|master| node.dir.node_key(master))?;
        let material = node.core.state.read(|view| {
            let (state, now) = (view.state, node.core.control.now());
            let issued = ClusterIssuer { cluster_id, state, cipher: &cipher, now }
                .for_former_cluster(&former.peer_name)
                .context(Exit::Failed, "certificate");
            // A new certificate is preferred, because earlier releases reject one that has expired.
            let root = active_root(state).and_then(|root| state.certificate_by_key(root));
            let is_known = |kept: &FormerCertificate| {
                root.is_some_and(|root| kept.roots_pem.contains(&root.certificate.chain_pem))
            };
            match former.certificate.as_ref().filter(|kept| issued.is_err() || !is_known(kept)) {
                Some(kept) => peer_material(cluster_id, &kept.roots_pem, &kept.open(&key)?),
                None => peer_material(cluster_id, &roots_pem(state), &issued?),
            }
        })?;
        let notice = Notice {
            node_id: node.identity.node_id,
            node_key: key.public_key(),
            successor: parse_id(&node.identity.cluster_id)?,
            age: None,
            applied: None,
        };
        Ok(Self {
            from: node.config().peer.listen.ip(),
            tls: Tls::new(material).context(Exit::Failed, "TLS between nodes")?,
            identity: Identity {
                cluster: parse_id(cluster_id)?,
                node_id: 0,
                key,
                disk_state: bytes::Bytes::new(),
            },
            notice,
            former: former.clone(),
            control: node.core.control.clone(),
            created_at: Instant::now(),
        })
    }

    async fn notify(
        self: Arc<Self>,
        member: FormerMember,
    ) -> (FormerMember, Result<Verdict, CallError>) {
        let peer = Peer { id: member.id, address: member.peer_address.clone() };
        let body = || {
            let known = SystemHost.now().ok().and_then(|now| self.former.age(&Boot::from(now)));
            let age = known.or(Some(self.control.uptime()));
            let applied = known.is_none().then_some(self.former.applied);
            // Derived implementations cannot fail in memory.
            serde_json::to_vec(&Notice { age, applied, ..self.notice }).unwrap_or_default()
        };
        let response =
            retire_call(&self.tls, self.identity.clone(), self.from, &peer, member.node_key, body)
                .await;
        (member, response.map(|bytes| serde_json::from_slice(&bytes).unwrap_or(Verdict::Undecided)))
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
