//! Has the members prepare a staged change before its commit is proposed.
//!
//! The proposer asks the leader, and the leader asks all members that keep up with it. Nothing here affects the result
//! of the commit: a member that has not prepared the change only takes longer to apply it. So that they can finish, the
//! leader [defers](crate::node::reservation) conflicting commands: at first only additions, which revoke nothing.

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
use crate::node::reservation::Turn;
use crate::node::status::NodeStatus;
use crate::transport::Priority;
use crate::transport::service::{SERVICE_PREPARE, SERVICE_PREPARE_ALL};
use crate::wire::latest::{Refusal, Request, Response};

/// The longest time for which a preparation is awaited.
pub const PREPARE_TIME_MAX: Duration = Duration::from_mins(2);
/// The rounds in which the members catch up or start again. One can fail although conflicting commands are deferred,
/// because it reserves only what the previous one has read.
const ROUNDS: usize = 5;
/// In this many of them, commands that may revoke access go first.
const YIELDING_ROUNDS: usize = 2;
/// How long the other rounds together may defer such commands. It is well below the time limit of a request.
const EXCLUSIVE_TIME_MAX: Duration = Duration::from_secs(10);
/// Other members get as much time again as the leader has needed, and this in addition.
const GRACE: Duration = Duration::from_secs(1);
/// How long the next stage waits for the commit of the previous one, which it must follow.
const COMMIT_WAIT_MAX: Duration = Duration::from_secs(2);

/// A stage, and the entry that a member must have applied first: at least that of its last part.
#[derive(Clone, Copy)]
struct Call {
    stage: [u8; 16],
    index: u64,
}

impl RaftHandle {
    /// Returns when the members have prepared a stage whose last part is at `index`, or have had enough time to. The
    /// result is that of the leader; `None` if no leader has responded. If the commit is then
    /// [deferred](crate::ProposeError::Deferred), call this again.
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
        // Changes are prepared side by side, and take turns only to catch up with each other.
        if self.state.prepares_side_by_side()
            && let failure @ (Readiness::Lost | Readiness::Rejected(_)) =
                self.prepare_round(call, &mut members).await?
        {
            return Some(failure);
        }
        let turn = self.reservations.take_turn(call.stage).await;
        let readiness = self.finish_preparing(call, members, &turn).await?;
        if readiness != Readiness::Ready {
            return Some(readiness);
        }
        let (state, mut applied) = (self.state.clone(), self.applied.subscribe());
        tokio::spawn(timeout(COMMIT_WAIT_MAX, async move {
            applied.wait_for(|_| !state.has_stage(call.stage)).await.ok();
            drop((place, turn));
        }));
        Some(readiness)
    }

    async fn finish_preparing(
        &self,
        mut call: Call,
        mut members: Vec<u64>,
        turn: &Turn,
    ) -> Option<Readiness> {
        let mut exclusive_until = None;
        for round in 0..ROUNDS {
            if round == YIELDING_ROUNDS {
                exclusive_until = Some(Instant::now() + EXCLUSIVE_TIME_MAX);
            }
            self.reserve(turn, exclusive_until).await;
            if round > 0 {
                // A member that has not seen the conflict yet would prepare in vain.
                call.index = self.state.applied_index();
            }
            match self.prepare_round(call, &mut members).await? {
                failure @ (Readiness::Lost | Readiness::Rejected(_)) => return Some(failure),
                // In the end only the leader must be ready, so that no other member can hold up the change.
                Readiness::Prepared if round + 1 < ROUNDS => continue,
                Readiness::Prepared | Readiness::Ready => {}
            }
            self.reserve(turn, Some(Instant::now() + GRACE + COMMIT_WAIT_MAX)).await;
            let state = self.state.clone();
            if run_blocking(move || state.may_commit(call.stage)).await.ok()? {
                return Some(Readiness::Ready);
            }
        }
        Some(Readiness::Prepared)
    }

    async fn reserve(&self, turn: &Turn, exclusive_until: Option<Instant>) {
        if self.defers_commands() {
            timeout(GRACE, turn.reserve(exclusive_until)).await.ok();
        }
    }

    /// Returns the readiness of this node, or [`Readiness::Prepared`] if it is ready and another member was not. Keeps
    /// the members that have responded in time.
    async fn prepare_round(&self, call: Call, members: &mut Vec<u64>) -> Option<Readiness> {
        let ask = |member: u64| async move {
            Some((member, self.ask_to_prepare(member, SERVICE_PREPARE, call).await?))
        };
        let mut calls: FuturesUnordered<_> = members.drain(..).map(ask).collect();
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
        members.extend(others.iter().map(|(member, _)| *member));
        let is_any_new = others.iter().any(|(_, other)| *other == Readiness::Prepared);
        own.map(|own| if own == Readiness::Ready && is_any_new { Readiness::Prepared } else { own })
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
