//! Consensus with a single node, a clock that tests move, and the service that issues seeds.

use std::sync::atomic::{AtomicI64, AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use conclave_api_core::outage::Outage;
use conclave_api_core::ports::{
    Clock, ClusterStatus, Committed, FollowerSeedRequest, Fork, HealthError, Leadership,
    NodeHealth, Premise, ProposeError, Proposer, RaftRole, ReadError, Readiness, SeedError,
    SeedIssuer, StateStore,
};
use conclave_domain::model::command::{self, Actor, Command, Envelope};
use conclave_domain::model::records::{JoinToken, MemberRole, RequestId};
use conclave_domain::model::stage::{StageCommand, StageId};
use conclave_domain::types::time::Timestamp;
use conclave_storage::state::{CommittedEntry, EntryKind};
use futures::future::BoxFuture;
use tokio::sync::watch;
use zeroize::Zeroizing;

use crate::harness::NOW;

/// A clock that moves only when a test moves it.
pub(crate) struct TestClock(AtomicI64);

impl TestClock {
    /// A clock that stands at [`NOW`].
    pub(super) fn new() -> Self {
        Self(AtomicI64::new(NOW * 1000))
    }

    pub(crate) fn advance(&self, by: Duration) {
        self.0.fetch_add(i64::try_from(by.as_millis()).unwrap(), Ordering::SeqCst);
    }

    pub(crate) fn set_back(&self, by: Duration) {
        self.0.fetch_sub(i64::try_from(by.as_millis()).unwrap(), Ordering::SeqCst);
    }
}

impl Clock for TestClock {
    fn now(&self) -> Timestamp {
        Timestamp(self.0.load(Ordering::SeqCst))
    }
}

pub(crate) type Interference = Box<dyn FnOnce(StageId) -> Vec<Vec<u8>> + Send>;

/// Consensus with a single node.
pub(crate) struct SingleNodeConsensus {
    state: StateStore,
    committing: Mutex<()>,
    pub(crate) applied: watch::Sender<u64>,
    pub(crate) role: Mutex<RaftRole>,
    pub(crate) age: Mutex<Option<Duration>>,
    pub(crate) leader_silence: Mutex<Duration>,
    /// This many of the next proposals find no leader.
    pub(crate) leaderless_proposals: AtomicU32,
    /// This many of the next proposals are deferred, apart from the parts of a stage.
    pub(crate) deferrals: AtomicU32,
    /// This many of the next repeated proposals with a premise are deferred, as by a leader that has just been elected.
    pub(crate) deferred_retries: AtomicU32,
    /// This many of the next proposals are committed, but their replies are lost.
    pub(crate) lost_replies: AtomicU32,
    /// All proposals after those fail with this error.
    pub(crate) refusal: Mutex<Option<ProposeError>>,
    /// Commands that are committed just before the next proposals, one for each.
    pub(crate) commit_first: Mutex<Vec<Vec<u8>>>,
    /// Commands that this node applies only at the next read barrier, like one that lags.
    pub(crate) commit_at_barrier: Mutex<Vec<Vec<u8>>>,
    /// Each of these returns the commands that are committed after one of the next preparations of a stage.
    pub(crate) after_preparation: Mutex<Vec<Interference>>,
    /// The last proposal.
    pub(crate) last_proposal: Mutex<Vec<u8>>,
    pub(crate) barriers: AtomicU32,
    pub(crate) read_barrier_fails: Mutex<bool>,
    pub(crate) outage: Mutex<Option<Outage>>,
    pub(crate) are_writes_suspended: Mutex<bool>,
}

fn take_one(count: &AtomicU32) -> bool {
    count.try_update(Ordering::SeqCst, Ordering::SeqCst, |left| left.checked_sub(1)).is_ok()
}

impl SingleNodeConsensus {
    pub(super) fn new(state: StateStore) -> Self {
        Self {
            state,
            committing: Mutex::default(),
            applied: watch::Sender::default(),
            role: Mutex::new(RaftRole::Leader),
            age: Mutex::new(Some(Duration::ZERO)),
            leader_silence: Mutex::default(),
            leaderless_proposals: AtomicU32::new(0),
            deferrals: AtomicU32::new(0),
            deferred_retries: AtomicU32::new(0),
            lost_replies: AtomicU32::new(0),
            refusal: Mutex::default(),
            commit_first: Mutex::default(),
            commit_at_barrier: Mutex::default(),
            after_preparation: Mutex::default(),
            last_proposal: Mutex::default(),
            barriers: AtomicU32::new(0),
            read_barrier_fails: Mutex::new(false),
            outage: Mutex::default(),
            are_writes_suspended: Mutex::default(),
        }
    }

    fn catch_up(&self) {
        for command in self.commit_at_barrier.lock().unwrap().drain(..) {
            self.commit(command);
        }
    }

    pub(crate) fn commit(&self, command: Vec<u8>) -> Committed {
        let _turn = self.committing.lock().unwrap();
        let index = self.state.applied_index() + 1;
        let entry = CommittedEntry {
            index,
            log_id: bytes::Bytes::new(),
            kind: EntryKind::Command(command.into()),
        };
        let reply = self.state.apply(&[entry]).unwrap().remove(0);
        self.applied.send_replace(index);
        Committed { index, reply }
    }
}

impl Proposer for SingleNodeConsensus {
    /// `n1` is this node, `n2` is unhealthy, `n3` is unreachable.
    fn member_health<'a>(
        &'a self,
        member: &'a str,
    ) -> BoxFuture<'a, Result<NodeHealth, HealthError>> {
        Box::pin(async move {
            match member {
                "n1" => Err(HealthError::ThisNode),
                "n2" => Ok(NodeHealth {
                    ok: false,
                    document: br#"{"ok":false,"role":"standby"}"#.into(),
                }),
                "n3" => Err(HealthError::Unreachable("10.0.0.3:7443: refused".into())),
                _ => Err(HealthError::MemberNotFound),
            }
        })
    }

    fn propose(&self, command: Vec<u8>) -> BoxFuture<'_, Result<Committed, ProposeError>> {
        Box::pin(async move {
            if take_one(&self.leaderless_proposals) {
                return Err(ProposeError::NoLeader);
            }
            if *self.are_writes_suspended.lock().unwrap() {
                return Err(ProposeError::WritesSuspended);
            }
            if let Some(refusal) = self.refusal.lock().unwrap().clone()
                && self.lost_replies.load(Ordering::SeqCst) == 0
            {
                return Err(refusal);
            }
            let is_part = || {
                let body = command::codec::decode(&command).unwrap().body;
                matches!(body, Command::Stage(StageCommand::Add(..)))
            };
            if self.deferrals.load(Ordering::SeqCst) > 0 && !is_part() && take_one(&self.deferrals)
            {
                return Err(ProposeError::Deferred);
            }
            self.last_proposal.lock().unwrap().clone_from(&command);
            let first = self.commit_first.lock().unwrap().pop();
            if let Some(first) = first {
                self.commit(first);
            }
            let committed = self.commit(command);
            if take_one(&self.lost_replies) {
                return Err(ProposeError::OutcomeUnknown);
            }
            Ok(committed)
        })
    }

    /// The leader has the commands that this node has yet to apply.
    fn propose_if(
        &self,
        command: Vec<u8>,
        premise: Premise,
    ) -> BoxFuture<'_, Result<Committed, ProposeError>> {
        Box::pin(async move {
            self.catch_up();
            if premise.is_retry && take_one(&self.deferred_retries)
                || !self.state.meets(premise, &command)
            {
                return Err(ProposeError::Deferred);
            }
            self.propose(command).await
        })
    }

    fn prepare_stage(&self, stage: StageId, _index: u64) -> BoxFuture<'_, Option<Readiness>> {
        Box::pin(async move {
            let readiness = self.state.prepare_stage(stage.0).unwrap();
            let meanwhile = self.after_preparation.lock().unwrap().pop();
            for command in meanwhile.into_iter().flat_map(|commands| commands(stage)) {
                self.commit(command);
            }
            Some(readiness)
        })
    }

    fn read_barrier(&self) -> BoxFuture<'_, Result<u64, ReadError>> {
        Box::pin(async move {
            self.barriers.fetch_add(1, Ordering::SeqCst);
            if *self.read_barrier_fails.lock().unwrap() {
                return Err(ReadError::NoLeader);
            }
            self.catch_up();
            Ok(self.state.applied_index())
        })
    }

    fn leadership(&self) -> Leadership {
        Leadership { term: 1, leader: Some(1) }
    }

    fn wait_for_new_leadership(&self, _than: Leadership) -> BoxFuture<'_, ()> {
        Box::pin(std::future::pending())
    }

    fn wait_applied(&self, index: u64, within: Duration) -> BoxFuture<'_, Result<(), ReadError>> {
        Box::pin(async move {
            if self.state.applied_index() >= index {
                return Ok(());
            }
            let mut applied = self.applied.subscribe();
            let reached = tokio::time::timeout(within, applied.wait_for(|last| *last >= index));
            reached.await.map(drop).map_err(|_elapsed| ReadError::NotCaughtUp)
        })
    }

    fn role(&self) -> RaftRole {
        *self.role.lock().unwrap()
    }

    fn staleness(&self) -> Option<Duration> {
        *self.age.lock().unwrap()
    }

    fn leader_silence(&self) -> Duration {
        *self.leader_silence.lock().unwrap()
    }

    fn outage(&self) -> Option<Outage> {
        *self.outage.lock().unwrap()
    }

    fn forks(&self) -> Vec<Fork> {
        let promotion = self.state.sites().and_then(|sites| sites.promotion);
        promotion
            .iter()
            .map(|one| Fork { timeline: one.timeline, kept_index: one.index.0 - 1 })
            .collect()
    }

    fn voter_urls(&self) -> Vec<String> {
        self.status().leader_url.into_iter().collect()
    }

    fn status(&self) -> ClusterStatus {
        let applied = self.state.applied_index();
        ClusterStatus {
            node_id: 1,
            role: self.role(),
            term: 1,
            leader: (self.role() != RaftRole::Candidate).then_some(1),
            is_isolated: self.staleness().is_none_or(|age| age > Duration::from_secs(3)),
            are_writes_suspended: *self.are_writes_suspended.lock().unwrap(),
            leader_url: Some("https://leader.example".into()),
            last_log: applied,
            committed: applied,
            applied,
            voters: 1,
            followers: 0,
            silent_members: Some(0),
            staleness: self.staleness(),
        }
    }
}

/// Writes the join token of a seed to the log as the asking role, as a node does. The seed is a
/// stub.
pub(super) struct TestSeedService {
    pub(super) consensus: Arc<SingleNodeConsensus>,
    pub(super) clock: Arc<TestClock>,
}

impl SeedIssuer for TestSeedService {
    fn issue(
        &self,
        order: FollowerSeedRequest,
    ) -> BoxFuture<'_, Result<Zeroizing<Vec<u8>>, SeedError>> {
        Box::pin(async move {
            let at = self.clock.now();
            let life = i64::try_from(order.lifetime.as_millis()).unwrap();
            let token = JoinToken {
                name: order.name.clone(),
                role: MemberRole::Follower,
                expires_at: Timestamp(at.0 + life),
                cidr: order.cidr.clone(),
            };
            let id =
                conclave_api_core::credentials::api_keys::api_key_digest(order.name.as_bytes());
            let envelope = command::codec::encode(&Envelope {
                request_id: RequestId(id.0[..16].try_into().unwrap()),
                actor: Actor::Role(order.role),
                at,
                client_ip: order.client_ip,
                body: Command::IssueJoinToken { digest: id, token },
            });
            let reply = self.consensus.commit(envelope).reply;
            let reply = conclave_domain::model::outcome::codec::decode(&reply).unwrap();
            reply.map_err(SeedError::Rejected)?;
            let seed = serde_json::json!({
                "name": order.name, "group": order.group, "names": order.names, "life_ms": life,
                "cidr": order.cidr.iter().map(ToString::to_string).collect::<Vec<_>>(),
            });
            Ok(Zeroizing::new(seed.to_string().into_bytes()))
        })
    }
}
