//! Has the members prepare a staged change before its commit is proposed.
//!
//! The proposer asks the leader, and the leader asks all members that keep up with it. Nothing here affects the result
//! of the commit: a member that has not prepared the change only takes longer to apply it.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use conclave_storage::Readiness;
use futures::StreamExt;
use futures::future::{Either, select};
use futures::stream::FuturesUnordered;
use tokio::time::{Instant, timeout};

use super::RaftHandle;
use crate::engine::runtime::run_blocking;
use crate::node::RaftNode;
use crate::node::status::NodeStatus;
use crate::transport::Priority;
use crate::transport::service::{SERVICE_PREPARE, SERVICE_PREPARE_ALL};
use crate::wire::latest::{Refusal, Request, Response};

/// The longest time for which a preparation is awaited.
pub const PREPARE_TIME_MAX: Duration = Duration::from_mins(2);
/// A change is prepared again if other entries conflict with it, but these could go on forever.
const ROUNDS_MAX: usize = 4;
/// Other members get as much time again as the leader has needed, and this in addition.
const GRACE: Duration = Duration::from_secs(1);
/// How long the next stage waits for the commit of the previous one, which it must follow.
const COMMIT_WAIT_MAX: Duration = Duration::from_secs(2);

/// A stage, and the entry of its last part.
#[derive(Clone, Copy)]
struct Call {
    stage: [u8; 16],
    index: u64,
}

impl RaftHandle {
    /// Returns when the members have prepared a stage whose last part is at `index`, or have had enough time to. The
    /// result is that of the leader; `None` if no leader has responded.
    pub async fn prepare_stage(&self, stage: [u8; 16], index: u64) -> Option<Readiness> {
        let (node, call) = (&self.0, Call { stage, index });
        let leader = node.leader()?;
        if leader == node.config.node_id {
            return node.prepare_all(call).await;
        }
        tokio::select! {
            biased;
            readiness = node.ask_to_prepare(leader, SERVICE_PREPARE_ALL, call) => readiness,
            () = node.wait_leader_change(leader) => None,
        }
    }
}

impl RaftNode {
    pub(crate) async fn handle_prepare_call(&self, kind: u8, body: &[u8]) -> Response {
        let readiness = match Call::decode(body) {
            Some(call) if kind == SERVICE_PREPARE => self.prepare(call).await,
            Some(call) if self.is_leader() => self.prepare_all(call).await,
            _ => None,
        };
        match readiness {
            Some(readiness) => Response::Service { body: encode(&readiness).into() },
            None => Response::refused(Refusal::Failed, "the change was not prepared"),
        }
    }

    async fn prepare_all(&self, call: Call) -> Option<Readiness> {
        let place = Arc::clone(&self.stage_places).acquire_owned().await.ok()?;
        let members = NodeStatus::of(self).members.into_iter();
        let members = members.filter(|member| member.silent_for.is_some_and(|time| time < GRACE));
        let mut members: Vec<u64> = members.map(|member| member.id).collect();
        let (mut readiness, mut turn) = (Readiness::Prepared, None);
        for round in 0..ROUNDS_MAX {
            // Changes are prepared side by side, and take turns only to catch up with each other.
            if turn.is_none() && (round > 0 || !self.state.prepares_side_by_side()) {
                turn = Some(Arc::clone(&self.stage_turn).lock_owned().await);
            }
            let (own, others) = self.prepare_round(call, &members).await?;
            readiness = own;
            if matches!(readiness, Readiness::Lost | Readiness::Rejected(_)) {
                return Some(readiness);
            }
            members = others.iter().map(|(member, _)| *member).collect();
            let mut all = others.iter().map(|(_, other)| other).chain([&readiness]);
            if turn.is_some() && all.all(|one| *one != Readiness::Prepared) {
                break;
            }
        }
        let (state, mut applied) = (self.state.clone(), self.applied.subscribe());
        tokio::spawn(timeout(COMMIT_WAIT_MAX, async move {
            applied.wait_for(|_| !state.has_stage(call.stage)).await.ok();
            drop((place, turn));
        }));
        Some(readiness)
    }

    /// The readiness of this node, and of the members that have responded in time.
    async fn prepare_round(
        &self,
        call: Call,
        members: &[u64],
    ) -> Option<(Readiness, Vec<(u64, Readiness)>)> {
        let ask = |&member: &u64| async move {
            Some((member, self.ask_to_prepare(member, SERVICE_PREPARE, call).await?))
        };
        let mut calls: FuturesUnordered<_> = members.iter().map(ask).collect();
        let (started, mut others) = (Instant::now(), Vec::new());
        let own = {
            let collect = pin!(async {
                while let Some(response) = calls.next().await {
                    others.extend(response);
                }
            });
            match select(pin!(self.prepare(call)), collect).await {
                Either::Left((own @ Some(Readiness::Prepared | Readiness::Ready), collect)) => {
                    timeout(started.elapsed() + GRACE, collect).await.ok();
                    own
                }
                Either::Left((own, _)) => own,
                Either::Right(((), own)) => own.await,
            }
        };
        Some((own?, others))
    }

    async fn prepare(&self, Call { stage, index }: Call) -> Option<Readiness> {
        let mut applied = self.applied.subscribe();
        let has_parts = async { applied.wait_for(|applied| *applied >= index).await.is_ok() };
        timeout(self.config.read_timeout, has_parts).await.ok().filter(|has_parts| *has_parts)?;
        let state = self.state.clone();
        let prepared = run_blocking(move || state.prepare_stage(stage)).await.ok()?;
        prepared.inspect_err(|error| tracing::warn!(%error, "stage.prepare")).ok()
    }

    async fn ask_to_prepare(&self, member: u64, kind: u8, call: Call) -> Option<Readiness> {
        let (peer, request) =
            (self.peer(member).ok()?, Request::Service { kind, body: call.encode().into() });
        let response = self.call_peer(&peer, Priority::Low, &request, PREPARE_TIME_MAX).await;
        decode(&response.ok()?.into_service().ok()?)
    }
}

impl Call {
    fn encode(self) -> Vec<u8> {
        [&self.stage[..], &self.index.to_be_bytes()].concat()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (stage, index) = bytes.split_first_chunk()?;
        Some(Self { stage: *stage, index: u64::from_be_bytes(index.try_into().ok()?) })
    }
}

fn encode(readiness: &Readiness) -> Vec<u8> {
    match readiness {
        Readiness::Lost => vec![0],
        Readiness::Rejected(reply) => [&[1], &reply[..]].concat(),
        Readiness::Prepared => vec![2],
        Readiness::Ready => vec![3],
    }
}

fn decode(bytes: &[u8]) -> Option<Readiness> {
    Some(match bytes {
        [0] => Readiness::Lost,
        [1, reply @ ..] => Readiness::Rejected(reply.to_vec()),
        [2] => Readiness::Prepared,
        [3] => Readiness::Ready,
        _ => return None,
    })
}
