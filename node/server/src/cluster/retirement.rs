//! Retires this node when another member reports that `cluster recover` has made it a new cluster.
//!
//! Retirement spreads to all members, so a certificate of the cluster, which every seed contains, is not
//! enough. The connection must prove the node key of a current member, and that member must be gone: if it still
//! responds, the sender is a copy of it. This node may be cut off from that member, or may have missed its removal, so
//! every voter that it can reach may object as well.
//!
//! A recovery is for a cluster that has lost its majority. So a cluster that has had one ever since is never retired.

use std::net::SocketAddr;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use conclave_api_core::ports::SERVICE_HEALTH;
use conclave_domain::model::records::MemberRole;
use conclave_domain::types::digest::hex;
use conclave_raft::timeline::Phase;
use conclave_raft::transport::service::SERVICE_RETIRE;
use conclave_raft::{CallError, Majority, PeerIdentity, PeerKind, RaftHandle, ServiceError};
use conclave_storage::StateStore;
use futures::future::{join, join_all};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use crate::admin::health::Problem;

/// Long enough to connect to a distant member.
const INQUIRY_MIN: Duration = Duration::from_secs(2);
const INQUIRY_PAUSE: Duration = Duration::from_millis(250);
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// Covers the time that a notice is under way.
const TRANSIT_MAX: Duration = Duration::from_secs(1);
/// Assumed for an earlier release, which would have reached the returning members within this time.
const UNKNOWN_AGE: Duration = Duration::from_mins(1);
/// The recovered node makes only one attempt, so nothing shows when it has stopped.
const REPORTED_FOR: Duration = Duration::from_hours(1);

/// Asks a voter how long the cluster has had a majority. No body. Response: an optional [`Majority`], JSON.
pub(crate) const SERVICE_MAJORITY: u8 = 18;

/// The body of [`SERVICE_RETIRE`]. A member passes it on to ask for objections.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Notice {
    /// The recovered node.
    pub(crate) node_id: u64,
    pub(crate) node_key: [u8; 32],
    /// The ID of the new cluster.
    pub(crate) successor: [u8; 16],
    /// The time since the recovery. Earlier releases do not send it.
    #[serde(default)]
    pub(crate) age: Option<Duration>,
    /// The last index that the node had applied before the recovery. It is sent only if `age` is just a lower bound.
    #[serde(default)]
    pub(crate) applied: Option<u64>,
}

impl Notice {
    fn aged_since(self, received: Instant) -> Self {
        Self { age: self.age.map(|age| age.saturating_add(received.elapsed())), ..self }
    }
}

/// The response to a [`Notice`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Verdict {
    /// To the recovered node: this node is retired. To a member: it has no objection.
    Accepted,
    /// This node cannot tell yet.
    Undecided,
    Rejected(Objection),
}

/// Why a notice must never retire this cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Objection {
    #[error("the recovered node is not a member of the original cluster")]
    NotAMember,
    #[error("the recovered node is a copy of a member that is still running")]
    StillRunning,
    #[error("the original cluster has had a majority ever since the recovery")]
    HasMajority,
    #[error("an operator of the original cluster has lifted the fence")]
    Lifted,
}

pub(super) struct RetirementService {
    raft: RaftHandle,
    state: StateStore,
    /// The last recovery of a member that was refused, and when.
    refused: Mutex<Option<(Problem, Instant)>>,
}

impl RetirementService {
    pub(super) fn new(raft: RaftHandle, state: StateStore) -> Self {
        Self { raft, state, refused: Mutex::default() }
    }

    pub(super) async fn judge(
        &self,
        from: PeerIdentity,
        body: &[u8],
    ) -> Result<Verdict, ServiceError> {
        let notice: Notice = serde_json::from_slice(body)
            .map_err(|error| ServiceError(format!("invalid recovery notice: {error}")))?;
        match from.who {
            PeerKind::Member(_) => {
                let verdict = self.own_verdict(&notice).await;
                if !matches!(verdict, Verdict::Rejected(_)) {
                    self.raft.expect_retirement(hex(&notice.successor));
                }
                Ok(verdict)
            }
            PeerKind::Joiner(key) if key == notice.node_key => {
                let verdict = self.retire(&notice).await?;
                let Verdict::Rejected(objection) = verdict else { return Ok(verdict) };
                if objection == Objection::NotAMember {
                    return Ok(verdict);
                }
                self.report(&notice, from.address, objection);
                // An earlier release would keep trying after an objection that it does not know.
                Ok(notice.age.map_or(Verdict::Rejected(Objection::StillRunning), |_| verdict))
            }
            PeerKind::Joiner(_) => Ok(Verdict::Rejected(Objection::NotAMember)),
        }
    }

    pub(super) fn problem(&self) -> Option<Problem> {
        let refused = self.refused.lock().unwrap_or_else(PoisonError::into_inner).clone();
        refused.filter(|(_, at)| at.elapsed() < REPORTED_FOR).map(|(problem, _)| problem)
    }

    fn report(&self, notice: &Notice, from: Option<SocketAddr>, objection: Objection) {
        let at = from.map_or_default(|from| format!(" at {}", from.ip().to_canonical()));
        let problem = Problem::warning(
            "recovery-refused",
            format!(
                "Cluster {}{at}, which was recovered from the data of node {}, tried to fence this \
                 cluster. It was refused because {objection}.",
                hex(&notice.successor),
                notice.node_id
            ),
            "Decide which of the two clusters is in use, and stop the other one. If nobody has run \
             `conclave cluster recover`, the node's data was stolen: run `conclave cluster keys rotate-all`.",
        );
        *self.refused.lock().unwrap_or_else(PoisonError::into_inner) =
            Some((problem, Instant::now()));
    }

    async fn retire(&self, notice: &Notice) -> Result<Verdict, ServiceError> {
        let verdict = match self.check_membership(notice) {
            Verdict::Accepted => self.inquire(notice).await,
            other @ (Verdict::Undecided | Verdict::Rejected(_)) => other,
        };
        if verdict == Verdict::Accepted {
            self.raft
                .retire(hex(&notice.successor))
                .await
                .map_err(|error| ServiceError(error.to_string()))?;
        }
        // A retired voter may have told this node first.
        Ok(if self.raft.timeline_phase() == Phase::Retired { Verdict::Accepted } else { verdict })
    }

    async fn inquire(&self, notice: &Notice) -> Verdict {
        let started = Instant::now();
        loop {
            let (is_last, notice) = (started.elapsed() >= INQUIRY_MIN, notice.aged_since(started));
            let (own, rejection) = join(self.own_verdict(&notice), self.ask_members(&notice)).await;
            let verdict = rejection.unwrap_or(own);
            if is_last || verdict != Verdict::Accepted {
                return verdict;
            }
            sleep(INQUIRY_PAUSE).await;
        }
    }

    /// The first rejection by another voter. Followers are asked too, so that they expect the retirement.
    async fn ask_members(&self, notice: &Notice) -> Option<Verdict> {
        let skipped = [self.raft.status().node_id, notice.node_id];
        let members: Vec<(u64, MemberRole)> = self.state.read(|view| {
            let members = view.state.cluster_members().iter();
            members
                .filter(|(id, _)| !skipped.contains(id))
                .map(|(id, member)| (*id, member.role))
                .collect()
        });
        let body = &serde_json::to_vec(notice).ok()?;
        let calls = members.into_iter().map(|(id, role)| async move {
            let response =
                self.raft.call(id, SERVICE_RETIRE, body.clone(), PROBE_TIMEOUT * 2).await;
            response.ok().filter(|_| role == MemberRole::Voter)
        });
        let responses = join_all(calls).await.into_iter().flatten();
        responses
            .filter_map(|bytes| serde_json::from_slice(&bytes).ok())
            .find(|verdict| matches!(verdict, Verdict::Rejected(_)))
    }

    async fn own_verdict(&self, notice: &Notice) -> Verdict {
        let membership = self.check_membership(notice);
        if membership != Verdict::Accepted {
            return membership;
        }
        if self.raft.is_fence_lifted(&hex(&notice.successor)) {
            return Verdict::Rejected(Objection::Lifted);
        }
        let majority = check_majority(notice, self.raft.majority(), self.raft.leaderless_for());
        if majority != Verdict::Accepted {
            return majority;
        }
        if notice.node_id == self.raft.status().node_id {
            return Verdict::Rejected(Objection::StillRunning);
        }
        match self.raft.call(notice.node_id, SERVICE_HEALTH, Vec::new(), PROBE_TIMEOUT).await {
            Ok(_) | Err(CallError::Refused { .. }) => Verdict::Rejected(Objection::StillRunning),
            // Between two timelines, this node can reach nobody.
            Err(CallError::Unreachable { .. }) if self.raft.timeline_phase() == Phase::Current => {
                Verdict::Accepted
            }
            Err(_) => Verdict::Undecided,
        }
    }

    fn check_membership(&self, notice: &Notice) -> Verdict {
        let applied = self.raft.applied_index();
        self.state.read(|view| {
            let members = view.state.cluster_members();
            match members.get(&notice.node_id) {
                Some(member) if member.node_key == notice.node_key => Verdict::Accepted,
                // A node's ID is the index of its admission, except for the first node.
                None if applied < notice.node_id || members.is_empty() => Verdict::Undecided,
                Some(_) | None => Verdict::Rejected(Objection::NotAMember),
            }
        })
    }
}

fn check_majority(
    notice: &Notice,
    majority: Option<Majority>,
    leaderless_for: Duration,
) -> Verdict {
    let age = notice.age.unwrap_or(UNKNOWN_AGE);
    let is_older = majority.is_some_and(|majority| match notice.applied {
        Some(applied) => majority.began_after < applied,
        None => majority.duration > age.saturating_add(TRANSIT_MAX),
    });
    if !is_older {
        Verdict::Accepted
    } else if leaderless_for < age {
        Verdict::Rejected(Objection::HasMajority)
    } else {
        // This is either an election, or the start of the outage that has led to the recovery.
        Verdict::Undecided
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn verdict(age: u64, applied: Option<u64>, majority: Option<u64>, leaderless: u64) -> Verdict {
        let seconds = Duration::from_secs;
        let age = Some(seconds(age));
        let notice = Notice { node_id: 2, node_key: [0; 32], successor: [0; 16], age, applied };
        let majority = majority.map(|time| Majority { duration: seconds(time), began_after: 100 });
        check_majority(&notice, majority, seconds(leaderless))
    }

    #[test]
    fn log_indexes_decide_if_the_time_of_the_recovery_is_unknown() {
        assert_eq!(verdict(5, Some(100), Some(9000), 0), Verdict::Accepted);
        assert_eq!(verdict(5, Some(101), None, 0), Verdict::Accepted);
        assert_eq!(verdict(5, Some(101), Some(3), 0), Verdict::Rejected(Objection::HasMajority));
    }

    #[test]
    fn only_a_majority_from_before_until_after_the_recovery_is_an_objection() {
        let check = |age, majority, leaderless| verdict(age, None, majority, leaderless);
        assert_eq!(check(60, None, 90), Verdict::Accepted);
        assert_eq!(check(60, Some(59), 0), Verdict::Accepted);
        assert_eq!(check(60, Some(600), 2), Verdict::Rejected(Objection::HasMajority));
        assert_eq!(check(1, Some(600), 2), Verdict::Undecided);
    }
}
