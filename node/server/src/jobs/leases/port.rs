//! Takes requests for the lease job from any member to the leader.

use std::sync::{Arc, Weak};
use std::time::Duration;

use conclave_api_core::leases::{LeaseJobError, LeasePort};
use conclave_api_core::ports::ProposeError;
use conclave_api_types::issuer_status::{IssuerStatus, SweepResult};
use conclave_control::Control;
use conclave_domain::model::records::IssuerKey;
use conclave_domain::rules::lease::DatabaseIssuer;
use conclave_domain::types::id::AccountName;
use conclave_domain::types::time::Timestamp;
use conclave_outbound::rehearsal;
use conclave_raft::{PeerIdentity, Service, ServiceError};
use futures::future::BoxFuture;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

use crate::cluster::peer_service::SERVICE_LEASES;
use crate::running_node::RunningNode;
use crate::running_node::issuers::{SweepRequest, database_issuers};

const SWEEP_TIMEOUT: Duration = Duration::from_secs(20);
const CALL_TIMEOUT: Duration = Duration::from_secs(3);
const ELECTION_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
const NO_LEADER: &str = "the cluster has no leader";
const INTERRUPTED: &str = "the sweep was interrupted; try again";

/// It travels as JSON, so only add variants.
#[derive(Clone, Serialize, Deserialize)]
enum Request {
    Status { account: Option<AccountName> },
    Sweep { issuer: IssuerKey, all: bool },
}

pub(crate) struct LeaseService {
    /// Weak, because the node holds the API, which holds this.
    node: Weak<RunningNode>,
    control: Control,
    cluster_id: String,
}

impl LeaseService {
    /// Serves the routes of this node, and the calls of other members.
    pub(crate) fn install(node: &Arc<RunningNode>) {
        let service = Arc::new(Self {
            node: Arc::downgrade(node),
            control: node.core.control.clone(),
            cluster_id: node.identity.cluster_id.clone(),
        });
        node.app.set_lease_port(service.clone());
        node.core.peer_service.serve(SERVICE_LEASES, service);
    }

    fn node(&self) -> Result<Arc<RunningNode>, LeaseJobError> {
        self.node.upgrade().ok_or_else(|| unavailable("this node is stopping"))
    }

    async fn respond_to_peer(
        &self,
        from: PeerIdentity,
        body: &[u8],
    ) -> Result<Value, LeaseJobError> {
        let (node, request) = (self.node()?, serde_json::from_slice(body).map_err(unavailable)?);
        let may_write = !from.follower_certificate || node.config().reads.forward_writes;
        if matches!(request, Request::Sweep { .. }) && !may_write {
            return Err(unavailable(
                "a follower cannot request a sweep; send the request to a voter",
            ));
        }
        respond(&node, request).await
    }
}

impl LeasePort for LeaseService {
    fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    fn now(&self) -> Timestamp {
        self.control.clock().access_time()
    }

    fn issuers(
        &self,
        account: AccountName,
    ) -> BoxFuture<'_, Result<Vec<IssuerStatus>, LeaseJobError>> {
        Box::pin(async move {
            let node = self.node()?;
            across_election(|| issuer_statuses(&node, Some(account.clone()), CALL_TIMEOUT)).await
        })
    }

    fn sweep(
        &self,
        account: AccountName,
        issuer: String,
        all: bool,
    ) -> BoxFuture<'_, Result<SweepResult, LeaseJobError>> {
        let request = Request::Sweep { issuer: IssuerKey { account, issuer }, all };
        Box::pin(async move {
            let node = self.node()?;
            across_election(|| ask_leader(&node, request.clone(), SWEEP_TIMEOUT + CALL_TIMEOUT))
                .await
        })
    }
}

impl Service for LeaseService {
    fn call(
        &self,
        from: PeerIdentity,
        _kind: u8,
        body: Vec<u8>,
    ) -> BoxFuture<'_, Result<Vec<u8>, ServiceError>> {
        Box::pin(async move {
            Ok(json!(self.respond_to_peer(from, &body).await).to_string().into_bytes())
        })
    }
}

/// The leader's status of the issuers of one account, or of all accounts.
pub(crate) async fn issuer_statuses(
    node: &RunningNode,
    account: Option<AccountName>,
    within: Duration,
) -> Result<Vec<IssuerStatus>, LeaseJobError> {
    if node.core.state.read(|view| database_issuers(view.state).next().is_none()) {
        return Ok(Vec::new());
    }
    ask_leader(node, Request::Status { account }, within).await
}

/// Retries a request while the leader changes, so that a leadership transfer or a site switch does not make it fail.
async fn across_election<T, F: Future<Output = Result<T, LeaseJobError>>>(
    request: impl Fn() -> F,
) -> Result<T, LeaseJobError> {
    let deadline = Instant::now() + ELECTION_TIMEOUT;
    loop {
        match request().await {
            Err(LeaseJobError::Unavailable(reason))
                if (reason == NO_LEADER || reason == INTERRUPTED) && Instant::now() < deadline =>
            {
                sleep(RETRY_PAUSE).await;
            }
            result => return result,
        }
    }
}

async fn ask_leader<T: DeserializeOwned>(
    node: &RunningNode,
    request: Request,
    within: Duration,
) -> Result<T, LeaseJobError> {
    let response = match node.core.raft.leader().filter(|id| *id != node.identity.node_id) {
        Some(leader) => {
            let call = node.core.raft.call(
                leader,
                SERVICE_LEASES,
                json!(request).to_string().into_bytes(),
                within,
            );
            let bytes =
                call.await.map_err(|_| unavailable("the leader did not respond; try again"))?;
            serde_json::from_slice(&bytes).map_err(unavailable)?
        }
        None => respond(node, request).await,
    };
    serde_json::from_value(response?).map_err(unavailable)
}

async fn respond(node: &RunningNode, request: Request) -> Result<Value, LeaseJobError> {
    if !node.core.raft.is_leader() {
        return Err(unavailable(NO_LEADER));
    }
    Ok(match request {
        Request::Status { account } => node.core.state.read(|view| {
            let keys = database_issuers(view.state)
                .filter(|key| account.as_ref().is_none_or(|name| *name == key.account));
            keys.map(|key| {
                json!(node.issuers.status(view.state, key, node.core.control.clock().access_time()))
            })
            .collect()
        }),
        Request::Sweep { issuer, all } => json!(sweep(node, &issuer, all).await?),
    })
}

/// A site that this one has replaced cannot be promoted until it has rejoined.
fn may_have_been_replaced(node: &RunningNode) -> bool {
    let (raft, Some(sites)) = (&node.core.raft, node.core.state.sites()) else { return false };
    let has_rejoined =
        raft.status().members.iter().any(|one| sites.is_passive(one.id) && one.matched.is_some());
    raft.passive_site_staleness().is_some_and(|age| age > Duration::from_secs(2))
        && (sites.promotion.is_none() || has_rejoined)
}

async fn sweep(
    node: &RunningNode,
    key: &IssuerKey,
    all: bool,
) -> Result<SweepResult, LeaseJobError> {
    if node.core.state.read(|view| DatabaseIssuer::of(view.state, key).is_none()) {
        return Err(unavailable("the issuer no longer exists"));
    }
    rehearsal::ensure_inactive("databases")
        .map_err(|blocked| LeaseJobError::Database(blocked.to_string()))?;
    if node.core.raft.are_writes_suspended() {
        return Err(unavailable(ProposeError::WritesSuspended));
    }
    if all && may_have_been_replaced(node) {
        return Err(unavailable(
            "the passive site is unreachable, and its users would be dropped if it has been promoted; \
             restore the link, or sweep without --all",
        ));
    }
    let (reply, result) = oneshot::channel();
    let handle = node.issuers.handle(key);
    handle.requests().push(SweepRequest { all, reply });
    handle.wake.notify_one();
    // Otherwise the request would outlive the leadership.
    drop(handle);
    match timeout(SWEEP_TIMEOUT, result).await {
        Ok(Ok(result)) => result,
        Ok(Err(_)) => Err(unavailable(INTERRUPTED)),
        Err(_) => Err(unavailable("the sweep has not finished yet; try again later")),
    }
}

fn unavailable(reason: impl std::fmt::Display) -> LeaseJobError {
    LeaseJobError::Unavailable(reason.to_string())
}
