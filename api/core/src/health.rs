//! The health of this node.
//!
//! *Alive* means that the process responds. *Ready* means that it can serve: unsealed, not failed,
//! not removed, fenced or stuck, and either a voter that is not isolated or a follower or passive voter that is
//! recent enough.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};

use crate::disk_space::StorageStatus;
use crate::leaderless::Leaderless;
use crate::outage::Outage;
use crate::ports::{ClusterStatus, NodeHealth, ProposeError, RaftRole};
use crate::services::Services;

/// A leader without a majority stays ready for this long; by then the others elect a new one. They
/// stay ready for longer, so that a load balancer keeps them during the election.
const WITHOUT_QUORUM_MAX: Duration = Duration::from_secs(1);
/// Longest wait for the majority's confirmation; load balancers do not wait longer.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(1);
/// The reason of a node that is shutting down or out of service.
pub const DRAINING: &str = "draining";

/// The state of each component of the node.
#[expect(clippy::struct_excessive_bools, reason = "each is a finding of its own")]
pub struct HealthReport {
    /// The status of the cluster, as this node sees it.
    pub status: ClusterStatus,
    sealed: bool,
    is_edge: bool,
    audit: Result<(), String>,
    audit_waiting: u64,
    audit_written: u64,
    draining: bool,
    outage: Option<Outage>,
    leaderless: Option<Leaderless>,
    stuck: Option<&'static str>,
    has_invalid_certificate: bool,
    has_wrong_clock: bool,
    has_leader: bool,
    /// Whether there is a leader with a majority, or was one a moment ago.
    has_recent_leader: bool,
    is_too_stale: bool,
    is_stale_for_load_balancers: bool,
    degraded: bool,
    storage: Arc<StorageStatus>,
    /// Whether the settings allow `/health` to be 200 on a node with this role.
    pub is_role_wanted: bool,
}

impl HealthReport {
    /// The state of this node now.
    pub fn of(services: &Services) -> Self {
        let status = services.proposer.status();
        let spool = services.spool.status();
        let settings = services.settings();
        let age = status.staleness;
        let follows = status.role.reads_locally();
        let older_than = |limit: Duration| follows && age.is_none_or(|age| age > limit);
        let has_lost_quorum =
            status.role == RaftRole::Leader && age.is_some_and(|age| age > WITHOUT_QUORUM_MAX);
        let has_recent_leader = !status.is_isolated && !has_lost_quorum;
        Self {
            has_recent_leader,
            outage: services.proposer.outage(),
            leaderless: Leaderless::of(&*services.proposer, &services.state),
            stuck: services.stuck_reason(),
            has_invalid_certificate: services.has_invalid_certificate(),
            has_wrong_clock: services.has_wrong_clock(),
            is_edge: settings.edge.is_some(),
            sealed: services.ciphers.cipher().is_none(),
            audit: spool.failure.map_or(Ok(()), Err),
            audit_waiting: spool.last.saturating_sub(spool.written),
            audit_written: spool.written,
            draining: services.is_draining(),
            has_leader: status.leader.is_some(),
            is_too_stale: older_than(settings.staleness_max),
            is_stale_for_load_balancers: settings.staleness_unhealthy.is_some_and(older_than),
            degraded: if follows {
                older_than(settings.staleness_degraded)
            } else {
                !has_recent_leader || status.are_writes_suspended
            },
            storage: services.storage_status(),
            is_role_wanted: settings.health_ok_for.contains(status.role),
            status,
        }
    }

    /// Why the node is unhealthy; `None` when it is healthy. A node that is only waiting to become
    /// a voter is healthy: the leader checks this before it makes it a voter.
    fn unhealthy_reason(&self) -> Option<&'static str> {
        if let Some(outage) = self.outage {
            Some(outage.reason())
        } else if self.stuck.is_some() {
            self.stuck
        } else if self.audit.is_err() {
            Some("audit records cannot be written")
        } else if self.sealed {
            Some("sealed")
        } else if self.has_invalid_certificate {
            Some("its certificate has expired or is not yet valid")
        } else if self.draining {
            Some(DRAINING)
        } else if self.status.role == RaftRole::Stopped {
            Some(RaftRole::Stopped.as_str())
        } else if !self.status.role.reads_locally() && !self.has_recent_leader {
            Some("no leader")
        } else if self.is_too_stale {
            Some("out of touch for too long")
        } else {
            None
        }
    }

    /// Why the node is not ready; `None` when it is.
    pub fn not_ready_reason(&self) -> Option<&'static str> {
        let joining =
            || (self.status.role == RaftRole::Joining).then_some(RaftRole::Joining.as_str());
        let wrong_clock = self.has_wrong_clock.then_some("its clock differs from the cluster's");
        self.unhealthy_reason().or_else(joining).or(wrong_clock)
    }

    /// Why load balancers should not use this node; `None` when they should.
    pub fn exclusion_reason(&self) -> Option<&'static str> {
        let not_here = || {
            (!self.is_role_wanted).then_some("excluded by the settings for nodes with this role")
        };
        let aged = || self.is_stale_for_load_balancers.then_some("out of touch");
        self.not_ready_reason().or_else(aged).or_else(not_here)
    }

    /// The document that `/health` returns.
    pub fn document(&self) -> Value {
        let obstacle = self.exclusion_reason();
        let ok = obstacle.is_none();
        let word = |good: bool, bad: &str| if good { json!("ok") } else { json!(bad) };
        let age_ms =
            self.status.staleness.map(|age| u64::try_from(age.as_millis()).unwrap_or(u64::MAX));
        let running = if self.not_ready_reason().is_none() { "running" } else { "starting" };
        let suspended = self.status.are_writes_suspended.then_some(ProposeError::WritesSuspended);
        let writes_refused = self
            .leaderless
            .map(|leaderless| leaderless.reason().to_owned())
            .or_else(|| suspended.map(|error| error.to_string()))
            .or_else(|| self.storage.writes_refused.clone());
        let mut document = json!({
            "ok": ok,
            "alive": true,
            "ready": self.not_ready_reason().is_none(),
            "degraded": self.degraded,
            "sealed": self.sealed,
            "role": if self.is_edge { "edge" } else { self.status.role.as_str() },
            "services": {
                "possum": word(!self.sealed, "sealed"),
                "audit": word(self.audit.is_ok(), "audit records cannot be written"),
                "ok": !self.sealed && self.audit.is_ok(),
            },
            "database": {
                "ok": !self.is_too_stale,
                "connect": {"main": word(!self.is_too_stale, "out of touch")},
            },
            "cluster": {
                "ok": self.outage.is_none() && (self.has_recent_leader || self.status.role.reads_locally()),
                "status": running,
                "message": obstacle,
            },
            "raft": {
                "term": self.status.term,
                "leader_known": self.has_leader,
                "commit_index": self.status.committed,
                "applied_index": self.status.applied,
                "last_contact_ms": age_ms,
                "voters": self.status.voters,
                "learners": self.status.followers,
                "silent_members": self.status.silent_members,
            },
            "lag_entries": self.status.lag_entries(),
            "lag_ms": age_ms,
            "audit_queue": {"depth": self.audit_waiting, "written": self.audit_written},
            "disk": {
                "ok": !self.storage.disk.is_low,
                "status": self.storage.disk.as_str(),
                "free_bytes": self.storage.disk.free_bytes,
                "reserve_bytes": self.storage.disk.reserve_bytes,
            },
            "writes": {
                "ok": writes_refused.is_none(),
                "message": writes_refused,
            },
        });
        if conclave_outbound::rehearsal::is_active() {
            document["rehearsal"] = true.into();
        }
        document
    }
}

/// Why this node is unhealthy; `None` when it is healthy.
pub fn unhealthy_reason(services: &Services) -> Option<&'static str> {
    HealthReport::of(services).unhealthy_reason()
}

/// The health of this node, for other members that ask.
pub fn node_health(services: &Services) -> NodeHealth {
    let report = HealthReport::of(services);
    NodeHealth {
        ok: report.exclusion_reason().is_none(),
        document: report.document().to_string().into_bytes(),
    }
}

/// Whether this node leads, confirmed by a majority after the request arrived.
pub async fn confirm_leadership(services: &Services) -> bool {
    if services.proposer.role() != RaftRole::Leader {
        return false;
    }
    let confirmed =
        tokio::time::timeout(CONFIRMATION_TIMEOUT, services.proposer.read_barrier()).await;
    // If leadership was lost meanwhile, another leader has confirmed.
    matches!(confirmed, Ok(Ok(_))) && services.proposer.role() == RaftRole::Leader
}
