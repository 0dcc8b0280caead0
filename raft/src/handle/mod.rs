//! The API of this crate: proposals, read barriers, leadership, status, calls to other members. How a member
//! starts is in [`crate::start`], and how the cluster's members change in [`crate::handle::member_changes`].

mod diagnosis;
mod member_changes;
pub(crate) mod scrub;
pub(crate) mod staging;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use conclave_storage::{LogStore, Premise};
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{InitializeError, RaftError};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::engine::runtime::run_blocking;
use crate::engine::types::to_log_index;
use crate::error::{CallError, ChangeError, ProposeError, ReadError};
use crate::node::status::NodeStatus;
use crate::node::waiting::CommittedCommand;
use crate::node::{Leadership, RaftNode, RegisteredService};
use crate::requests::proposal_group::ProposalGroup;
use crate::requests::propose::HOPS_MAX;
use crate::transport::members::MemberList;
use crate::transport::service::Service;
use crate::transport::{Peer, Priority};
use crate::wire::latest::Request;
use crate::wire::node_info::NodeInfo;

/// A running member. Clones share it; it runs until [`RaftHandle::shutdown`].
#[derive(Clone)]
pub struct RaftHandle(pub(crate) Arc<RaftNode>);

impl RaftHandle {
    /// Creates a cluster with this node as its only voter. Does nothing if the node already belongs to a
    /// cluster.
    ///
    /// # Errors
    /// [`ChangeError::Closed`], [`ChangeError::Refused`].
    pub async fn initialize(&self, me: NodeInfo) -> Result<(), ChangeError> {
        let raft = self.0.raft().ok_or(ChangeError::Closed)?;
        match raft.initialize(BTreeMap::from([(self.0.config.node_id, me)])).await {
            Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
            Err(RaftError::APIError(error)) => Err(ChangeError::Refused(error.to_string())),
            Err(RaftError::Fatal(_)) => Err(ChangeError::Closed),
        }
    }

    /// Proposes a command and waits until it is applied by the leader.
    ///
    /// # Errors
    /// [`ProposeError`]; except for [`ProposeError::Unknown`] the command was not applied.
    pub async fn propose(&self, command: Vec<u8>) -> Result<CommittedCommand, ProposeError> {
        self.propose_with(command, None).await
    }

    /// As [`Self::propose`], for a voter that has taken no read barrier.
    ///
    /// # Errors
    /// Also [`ProposeError::Deferred`] if the premise may not hold after all entries that were committed before this call.
    pub async fn propose_if(
        &self,
        command: Vec<u8>,
        premise: Premise,
    ) -> Result<CommittedCommand, ProposeError> {
        self.0.propose(command.into(), Some(premise), HOPS_MAX, None).await
    }

    /// Appends the proposals of a group together, as far as they fit into one append.
    pub fn release_group(&self, group: &ProposalGroup) {
        self.0.proposals.extend(group.0.take_all());
    }

    /// As [`Self::propose`]. If this node leads, the command first waits in `group`.
    ///
    /// # Errors
    /// As [`Self::propose`].
    pub async fn propose_with(
        &self,
        command: Vec<u8>,
        group: Option<&ProposalGroup>,
    ) -> Result<CommittedCommand, ProposeError> {
        let timeline = self.0.fence.current();
        let committed = self.0.propose(command.into(), None, HOPS_MAX, group).await?;
        if self.is_passive() {
            // Its reads take no barrier, and would miss the write.
            let applied = self.wait_applied(committed.index, self.0.config.read_timeout).await;
            // A timeout does not make the write fail, unless a site may have been promoted meanwhile.
            let has_lease = self.0.state.sites().is_some_and(|sites| sites.lease().is_some());
            if self.0.fence.current() != timeline || applied.is_err() && has_lease {
                return Err(ProposeError::Unknown);
            }
        }
        Ok(committed)
    }

    /// Waits until this node has applied everything that was committed before this call. Returns the applied
    /// index.
    ///
    /// # Errors
    /// [`ReadError`].
    pub async fn read_barrier(&self) -> Result<u64, ReadError> {
        let node = &self.0;
        node.raft().ok_or(ReadError::Closed)?;
        let no_leader = || ReadError::NoLeader { leader: None };
        let timeline = node.fence.current().ok_or_else(no_leader)?;
        let index = node.wait_read_index().await?;
        let applied = self.wait_applied(index, node.config.read_timeout).await?;
        node.fence.accepts(timeline).then_some(applied).ok_or_else(no_leader)
    }

    /// Waits until this node has applied `index`. Returns the applied index.
    ///
    /// # Errors
    /// [`ReadError::Behind`] on timeout.
    pub async fn wait_applied(&self, index: u64, within: Duration) -> Result<u64, ReadError> {
        let mut applied = self.0.applied.subscribe();
        let reached = *applied.borrow_and_update();
        if reached >= index {
            return Ok(reached);
        }
        let reached = applied.wait_for(|applied| *applied >= index);
        match tokio::time::timeout(within, reached).await {
            Ok(Ok(reached)) => Ok(*reached),
            Ok(Err(_)) => Err(ReadError::Closed),
            Err(_) => Err(ReadError::Behind { applied: *self.0.applied.borrow(), required: index }),
        }
    }

    /// Index of the last applied entry; 0 on a new node.
    pub fn applied_index(&self) -> u64 {
        *self.0.applied.borrow()
    }

    /// This node's log, for its verification.
    pub fn log(&self) -> LogStore {
        LogStore::clone(&self.0.log)
    }

    /// The leader, as far as this node knows.
    pub fn leader(&self) -> Option<u64> {
        self.0.leader()
    }

    /// Whether this node is the leader, as far as it knows. Another may have been elected meanwhile.
    pub fn is_leader(&self) -> bool {
        self.0.is_leader()
    }

    /// Waits until the leader meets `condition`, and returns it.
    ///
    /// # Errors
    /// [`ReadError::NoLeader`] on timeout; [`ReadError::Closed`].
    pub async fn wait_leader(
        &self,
        within: Duration,
        condition: impl Fn(Option<u64>) -> bool,
    ) -> Result<Option<u64>, ReadError> {
        let raft = self.0.raft().ok_or(ReadError::Closed)?;
        let mut metrics = raft.server_metrics();
        let wait = async {
            loop {
                let leader = metrics.borrow_and_update().current_leader;
                if condition(leader) {
                    return Ok(leader);
                }
                metrics.changed().await.map_err(|_| ReadError::Closed)?;
            }
        };
        match tokio::time::timeout(within, wait).await {
            Ok(result) => result,
            Err(_) => Err(ReadError::NoLeader { leader: self.0.leader() }),
        }
    }

    /// The current term and leader, as far as this node knows.
    pub fn leadership(&self) -> Leadership {
        self.0.leadership()
    }

    /// Waits until this node knows a leader in another term than the given one. After
    /// [`ProposeError::NoLeader`] or [`ReadError::NoLeader`] an earlier retry is usually useless.
    /// Use a timeout: the old leader may also come back without an election.
    pub async fn wait_leadership_change(&self, than: Leadership) {
        let Some(raft) = self.0.raft() else { return };
        let mut metrics = raft.server_metrics();
        loop {
            let now = Leadership::of(&metrics.borrow_and_update());
            if (now.leader.is_some() && now != than) || metrics.changed().await.is_err() {
                return;
            }
        }
    }

    /// Time since this node's state was known to be up to date; `None` if that is unknown, in which case the
    /// state may be older than what this node served before it started.
    pub fn staleness(&self) -> Option<Duration> {
        if self.0.is_new_leader() && self.0.may_serve() {
            self.0.staleness.age_by(|at| self.0.suspensions.time_since(at))
        } else {
            self.0.staleness()
        }
    }

    /// The time since another node last sent an append or a heartbeat, or since this node's start.
    pub fn leader_silence(&self) -> Duration {
        self.0.leader_silence()
    }

    /// Whether another member is a voter, or is to become one.
    pub fn has_other_voters(&self) -> bool {
        !self.0.other_voters().is_empty()
    }

    /// Whether this node has found out that it was removed from the cluster.
    pub fn is_removed(&self) -> bool {
        self.0.removal.is_removed()
    }

    /// The status of this node.
    pub fn status(&self) -> NodeStatus {
        NodeStatus::of(&self.0)
    }

    /// The version of the peer protocol used with each connected member.
    pub fn protocol_versions(&self) -> BTreeMap<u64, u8> {
        self.0.transport.versions()
    }

    /// The members of the cluster, as far as this node knows.
    pub fn members(&self) -> Arc<MemberList> {
        self.0.members.list()
    }

    /// Notifies about every change of the member list.
    pub fn watch_members(&self) -> watch::Receiver<u64> {
        self.0.members.changes()
    }

    /// Adds addresses at which voters may be found if this node knows no current voter. The addresses of all
    /// voters since the start are added automatically.
    pub fn add_known_addresses(&self, addresses: impl IntoIterator<Item = String>) {
        for address in addresses {
            self.0.members.add_address(&address);
        }
    }

    /// Dials a member at this address for a while, whatever the member list says.
    pub fn locate(&self, peer: &Peer) {
        self.0.members.locate(peer.id, &peer.address);
    }

    /// Asks which voters are at these addresses, and dials them there for a while.
    pub async fn find_voters(&self, addresses: &[String], within: Duration) {
        self.0.find_voters(addresses, within).await;
    }

    /// Creates a snapshot now, and waits until it is on this node's disk.
    ///
    /// # Errors
    /// [`ChangeError::Closed`]; [`ChangeError::Unknown`] on timeout.
    pub async fn create_snapshot(&self, within: Duration) -> Result<u64, ChangeError> {
        /// The engine ignores requests while it builds another snapshot, so they are repeated.
        const AGAIN: Duration = Duration::from_millis(200);
        let raft = self.0.raft().ok_or(ChangeError::Closed)?;
        let required = self.applied_index();
        let mut metrics = raft.metrics();
        let wait = async {
            loop {
                let snapshot_index =
                    metrics.borrow_and_update().snapshot.map(|log_id| to_log_index(log_id.index));
                if let Some(built) = snapshot_index.filter(|built| *built >= required) {
                    return Ok(built);
                }
                raft.trigger().snapshot().await.map_err(|_| ChangeError::Closed)?;
                let again = Instant::now() + AGAIN;
                while let Ok(changed) = tokio::time::timeout_at(again, metrics.changed()).await {
                    changed.map_err(|_| ChangeError::Closed)?;
                    let snapshot = metrics.borrow_watched().snapshot;
                    if snapshot.is_some_and(|log_id| to_log_index(log_id.index) >= required) {
                        break;
                    }
                }
            }
        };
        tokio::time::timeout(within, wait).await.unwrap_or(Err(ChangeError::Unknown))
    }

    /// Starts an election on this node. For tests and troubleshooting.
    ///
    /// # Errors
    /// [`ChangeError::Closed`].
    pub async fn start_election(&self) -> Result<(), ChangeError> {
        let raft = self.0.raft().ok_or(ChangeError::Closed)?;
        raft.trigger().elect(true).await.map_err(|_| ChangeError::Closed)
    }

    /// Registers the service that answers node-level calls; replaces an earlier one. It runs on the
    /// caller's runtime.
    pub fn set_service(&self, service: Arc<dyn Service>) {
        let runtime = tokio::runtime::Handle::current();
        self.0.service.store(Some(Arc::new(RegisteredService { service, runtime })));
    }

    /// Makes a node-level call to a member.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn call(
        &self,
        id: u64,
        kind: u8,
        body: Vec<u8>,
        within: Duration,
    ) -> Result<Vec<u8>, CallError> {
        self.call_at(&self.0.peer(id)?, kind, body, within).await
    }

    /// As [`Self::call`], at an address that need not be in the member list. The member must prove its key there.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn call_at(
        &self,
        peer: &Peer,
        kind: u8,
        body: Vec<u8>,
        within: Duration,
    ) -> Result<Vec<u8>, CallError> {
        self.call_service(peer, Priority::Low, kind, body, within).await
    }

    /// As [`Self::call`], for a long response, which must delay neither heartbeats nor entries.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn call_bulk(
        &self,
        id: u64,
        kind: u8,
        body: Vec<u8>,
        within: Duration,
    ) -> Result<Vec<u8>, CallError> {
        self.call_service(&self.0.peer(id)?, Priority::Bulk, kind, body, within).await
    }

    async fn call_service(
        &self,
        peer: &Peer,
        priority: Priority,
        kind: u8,
        body: Vec<u8>,
        within: Duration,
    ) -> Result<Vec<u8>, CallError> {
        let request = Request::Service { kind, body: body.into() };
        let answer = self.0.call_peer(peer, priority, &request, within).await?;
        answer
            .into_service()
            .map_err(|reason| CallError::Refused { peer: peer.to_string(), reason })
    }

    /// The last entry in this node's log that it knows to be committed; 0 if there is none.
    pub fn committed_index(&self) -> u64 {
        let committed =
            self.0.raft().and_then(|raft| raft.metrics().borrow_watched().local_committed);
        committed.map_or(0, |id| to_log_index(id.index))
    }

    /// Whether committed entries cannot be applied yet because the disk has not synced them.
    pub fn is_waiting_for_disk(&self) -> bool {
        !self.0.flusher.is_synced(self.committed_index())
    }

    /// How long the oldest append of the last sync waited for it: a measure of the disk's speed.
    pub fn fsync_wait(&self) -> Duration {
        self.0.flusher.oldest_wait()
    }

    /// Sets whether this node's disk is full. A node with a full disk accepts no proposals, entries
    /// or snapshots, because a failed write would stop it; it still follows its leader, votes and
    /// answers reads.
    pub fn set_disk_full(&self, is_full: bool) {
        self.0.is_full.store(is_full, Ordering::Release);
    }

    /// What [`Self::set_disk_full`] has set.
    pub fn is_disk_full(&self) -> bool {
        self.0.is_disk_full()
    }

    /// Why this node has failed, if it has.
    pub fn failure(&self) -> Option<String> {
        self.0.failure()
    }

    /// Stops this member. Pending proposals fail with [`ProposeError::Unknown`].
    pub async fn shutdown(&self) {
        let node = &self.0;
        if node.is_closed.swap(true, Ordering::AcqRel) {
            return;
        }
        node.transport.close().await;
        if let Err(error) = node.engine.shutdown().await {
            tracing::warn!(%error, "the consensus engine did not shut down cleanly");
        }
        for task in node.tasks().drain(..) {
            task.abort();
        }
        // Dropping the waiters ends their calls.
        drop(node.reads.take_all());
        drop(node.proposals.take_all());
        if node.failure.get().is_none() {
            let (log, state) = (Arc::clone(&node.log), node.state.clone());
            match run_blocking(move || log.close().and_then(|()| state.sync())).await {
                Ok(Ok(())) => {}
                Ok(Err(fault)) => tracing::error!(%fault, "cannot sync log and state"),
                Err(error) => tracing::error!(%error, "cannot sync log and state"),
            }
        }
    }
}

impl std::fmt::Debug for RaftHandle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Handle(node {})", self.0.config.node_id)
    }
}
