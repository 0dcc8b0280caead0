//! Retires this node when another member reports that `cluster recover` has made it a new cluster.
//!
//! Retirement is final and spreads to all members, so a certificate of the cluster, which every seed contains, is not
//! enough. The connection must prove the node key of a current member, and that member must be gone: if it still
//! responds, the sender is a copy of it. This node may be cut off from that member, or may have missed its removal, so
//! every voter that it can reach may object as well.

use std::time::Duration;

use conclave_api_core::ports::SERVICE_HEALTH;
use conclave_domain::digest::hex;
use conclave_domain::records::MemberRole;
use conclave_raft::service::SERVICE_RETIRE;
use conclave_raft::timeline::Phase;
use conclave_raft::{CallError, PeerKind, RaftHandle, ServiceError};
use conclave_storage::StateStore;
use futures::future::{join, join_all};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

/// Long enough to connect to a distant member.
const INQUIRY_MIN: Duration = Duration::from_secs(2);
const INQUIRY_PAUSE: Duration = Duration::from_millis(250);
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// The body of [`SERVICE_RETIRE`]. A member passes it on to ask for objections.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Notice {
    /// The recovered node.
    pub(crate) node_id: u64,
    pub(crate) node_key: [u8; 32],
    /// The ID of the new cluster.
    pub(crate) successor: [u8; 16],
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
}

pub(super) struct RetirementService {
    pub(super) raft: RaftHandle,
    pub(super) state: StateStore,
}

impl RetirementService {
    pub(super) async fn judge(&self, from: PeerKind, body: &[u8]) -> Result<Verdict, ServiceError> {
        let notice: Notice = serde_json::from_slice(body)
            .map_err(|error| ServiceError(format!("invalid recovery notice: {error}")))?;
        match from {
            PeerKind::Member(_) => Ok(self.own_verdict(&notice).await),
            PeerKind::Joiner(key) if key == notice.node_key => self.retire(&notice, body).await,
            PeerKind::Joiner(_) => Ok(Verdict::Rejected(Objection::NotAMember)),
        }
    }

    async fn retire(&self, notice: &Notice, body: &[u8]) -> Result<Verdict, ServiceError> {
        let verdict = match self.check_membership(notice) {
            Verdict::Accepted => self.inquire(notice, body).await,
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

    async fn inquire(&self, notice: &Notice, body: &[u8]) -> Verdict {
        let started = Instant::now();
        loop {
            let is_last = started.elapsed() >= INQUIRY_MIN;
            let (own, rejection) =
                join(self.own_verdict(notice), self.ask_voters(notice, body)).await;
            let verdict = rejection.unwrap_or(own);
            if is_last || verdict != Verdict::Accepted {
                return verdict;
            }
            sleep(INQUIRY_PAUSE).await;
        }
    }

    /// The first rejection by another voter.
    async fn ask_voters(&self, notice: &Notice, body: &[u8]) -> Option<Verdict> {
        let skipped = [self.raft.status().node_id, notice.node_id];
        let voters: Vec<u64> = self.state.read(|view| {
            let members = view.state.cluster_members().iter();
            members
                .filter(|(id, member)| member.role == MemberRole::Voter && !skipped.contains(id))
                .map(|(id, _)| *id)
                .collect()
        });
        let calls = voters
            .into_iter()
            .map(|id| self.raft.call(id, SERVICE_RETIRE, body.to_vec(), PROBE_TIMEOUT * 2));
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
