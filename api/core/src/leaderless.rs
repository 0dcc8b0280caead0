//! Recognizes a site that has lost its leader. That lasts until an operator acts, so requests do not wait for it to end.

use std::time::Duration;

use conclave_storage::StateStore;
use tokio::time::sleep;

use crate::ports::{Proposer, RaftRole};

/// Long enough for the active site to elect another leader.
const ELECTION_TIME_MAX: Duration = Duration::from_secs(10);
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Why this node refuses at once whatever needs a leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Leaderless {
    /// It is a passive voter, and is not in sync.
    PassiveSite,
    /// It is another member of a cluster with sites, and has had no leader for longer than an election takes.
    ActiveSite,
}

impl Leaderless {
    /// `None` while it is worth waiting for a leader. Cheap on a node that is in sync.
    pub fn of(proposer: &dyn Proposer, state: &StateStore) -> Option<Self> {
        if proposer.staleness().is_some_and(|age| age <= ELECTION_TIME_MAX) {
            return None;
        }
        if proposer.role() == RaftRole::Passive {
            return Some(Self::PassiveSite);
        }
        (state.sites().is_some() && has_lost_contact(proposer)).then_some(Self::ActiveSite)
    }

    /// As [`Self::of`], for the node's own commands, which it can forward while it is starting or catching up.
    pub fn without_contact(proposer: &dyn Proposer, state: &StateStore) -> Option<Self> {
        Self::of(proposer, state).filter(|_| has_lost_contact(proposer))
    }

    /// Returns as soon as [`Self::of`] has a result.
    pub(crate) async fn wait(proposer: &dyn Proposer, state: &StateStore) -> Self {
        loop {
            if let Some(leaderless) = Self::of(proposer, state) {
                return leaderless;
            }
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// The text for clients and operators.
    pub const fn reason(self) -> &'static str {
        match self {
            Self::PassiveSite => {
                "this node cannot accept writes or other requests that need a leader, because it is \
                 out of sync with the active site; check `conclave cluster site status`"
            }
            Self::ActiveSite => {
                "this node cannot accept writes or other requests that need a leader, because it \
                 cannot reach a majority of the active site; check `conclave cluster site status`"
            }
        }
    }
}

fn has_lost_contact(proposer: &dyn Proposer) -> bool {
    // A node that has never been in sync may be catching up, unless no leader sends it anything.
    (proposer.staleness().is_some() || proposer.leader_silence() > ELECTION_TIME_MAX)
        && proposer.status().leader.is_none()
}
