//! The period during which this node stays within a scope.

use std::time::Duration;

use conclave_api_core::timeline::promotion;
use conclave_domain::model::site::Promotion;
use conclave_raft::timeline::Phase;
use conclave_raft::{Cadence, Leadership, RaftHandle};
use conclave_storage::StateStore;
use tokio::time::sleep;

use crate::spec::Scope;

/// Nothing signals that writes were suspended or that the timeline has changed.
const CHECK_EVERY: Duration = Duration::from_millis(200);
/// Raft requires a timeout for every wait.
pub(crate) const LONG_WAIT: Duration = Duration::from_hours(1);

#[derive(Clone, Copy)]
pub(crate) struct Tenure {
    scope: Scope,
    leadership: Leadership,
    /// A new timeline may lack what the old one had, and reuses numbers such as those of keys and audit records.
    timeline: Option<Promotion>,
}

impl Tenure {
    /// Waits until this node is within the scope.
    pub(crate) async fn begin(scope: Scope, raft: &RaftHandle, state: &StateStore) -> Self {
        let own_id = Some(raft.status().node_id);
        loop {
            let is_candidate = scope == Scope::Member
                || raft.wait_leader(LONG_WAIT, |leader| leader == own_id).await.is_ok();
            let timeline = state.read(|view| promotion(view.state));
            let tenure = Self { scope, leadership: raft.leadership(), timeline };
            if is_candidate && (scope == Scope::Member || tenure.confirm(raft, state).await) {
                return tenure;
            }
            sleep(CHECK_EVERY).await;
        }
    }

    pub(crate) async fn ended(&self, raft: &RaftHandle, state: &StateStore, cadence: Cadence) {
        let is_deposed = |leader| self.scope != Scope::Member && leader != self.leadership.leader;
        let deposed = async {
            if raft.wait_leader(LONG_WAIT, is_deposed).await.is_err() {
                // The checks below notice the end as well.
                std::future::pending::<()>().await;
            }
        };
        let checked = async {
            while self.is_current(raft, state) {
                cadence.next_round(CHECK_EVERY).await;
            }
        };
        tokio::select! {
            biased;
            () = deposed => {}
            () = checked => {}
        }
    }

    /// Takes a barrier, which alone would also succeed under another leader.
    pub(crate) async fn confirm(&self, raft: &RaftHandle, state: &StateStore) -> bool {
        self.is_current(raft, state)
            && raft.read_barrier().await.is_ok()
            && self.is_current(raft, state)
    }

    fn is_current(&self, raft: &RaftHandle, state: &StateStore) -> bool {
        let leads = || raft.is_leader() && raft.leadership() == self.leadership;
        let writes = || raft.timeline_phase() == Phase::Current && !raft.are_writes_suspended();
        let is_in_scope = match self.scope {
            Scope::Member => true,
            Scope::Leader => leads(),
            Scope::WritingLeader => leads() && writes(),
        };
        is_in_scope && state.read(|view| promotion(view.state)) == self.timeline
    }
}
