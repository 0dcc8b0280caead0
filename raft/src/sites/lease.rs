//! Refuses writes while the other site may be accepting them; see [`crate::timeline::lease`].

use std::time::Duration;

use conclave_storage::state::sites::needs_site_lease;

use crate::error::ProposeError;
use crate::handle::RaftHandle;
use crate::node::RaftNode;

/// How long a new leader, or one with a new lease, may need to collect its grants.
const COLLECT_MAX: Duration = Duration::from_secs(2);

impl RaftHandle {
    /// Whether this node leads but refuses writes, because its site lease has expired or timelines conflict.
    pub fn are_writes_suspended(&self) -> bool {
        self.0.are_writes_suspended()
    }

    /// Whether the leader should end the suspension of the site lease, because both sites are up to date.
    pub fn can_resume_site_lease(&self) -> bool {
        self.0.state.sites().is_some_and(|sites| {
            sites.lease_s > 0
                && sites.is_lease_suspended
                && sites.names().len() > 1
                && self.0.sites.observed().grants.are_recent(&sites, COLLECT_MAX)
        })
    }
}

impl RaftNode {
    pub(super) fn are_writes_suspended(&self) -> bool {
        self.is_leader() && self.state.sites().is_some_and(|sites| !self.sites.may_write(&sites))
    }

    /// The leader checks this before it appends a command, and again before it acknowledges it.
    pub(crate) fn check_site_lease(&self, command: &[u8]) -> Result<(), ProposeError> {
        let Some(sites) = self.state.sites() else { return Ok(()) };
        if self.sites.may_write(&sites) || !needs_site_lease(command) {
            return Ok(());
        }
        let observed = self.sites.observed();
        let is_collecting = observed.followed_at.unwrap_or(self.started_at).elapsed() < COLLECT_MAX
            || observed.grants.are_recent(&sites, COLLECT_MAX);
        Err(if is_collecting {
            ProposeError::NoLeader { leader: None }
        } else {
            ProposeError::WritesSuspended
        })
    }
}
