//! What a recovered node remembers of its former cluster, in order to fence the other members.

use std::time::Duration;

use conclave_domain::time::Timestamp;
use conclave_raft::resume::Moment;
use serde::{Deserialize, Serialize};

/// `former-cluster.json`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct FormerCluster {
    pub(crate) cluster_id: String,
    /// The name that its members expect in a peer's certificate.
    pub(crate) peer_name: String,
    pub(crate) recovered_at: Timestamp,
    /// The same moment by a clock that nobody can set. Earlier releases did not save it.
    #[serde(default)]
    pub(crate) recovered_in: Option<Boot>,
    /// The members that are not known to be fenced.
    pub(crate) members: Vec<FormerMember>,
    /// Set if the recovery has replaced the root, so that the members would reject a new certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) certificate: Option<FormerCertificate>,
}

/// What this node presented and trusted before the recovery.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct FormerCertificate {
    pub(crate) roots_pem: String,
    /// The certificate and its key, sealed with the master key, in hexadecimal.
    pub(crate) sealed: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FormerMember {
    pub(crate) id: u64,
    pub(crate) name: String,
    pub(crate) peer_address: String,
}

/// A boot of a machine, and a time after it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Boot {
    id: String,
    uptime: Duration,
}

impl From<Moment> for Boot {
    fn from(moment: Moment) -> Self {
        Self { id: moment.boot_id, uptime: moment.uptime }
    }
}

impl FormerCluster {
    /// The time since the recovery. The old cluster refuses a real recovery if this is too short, and is fenced by a
    /// copy if it is too long. The wall clock is therefore used only after a reboot.
    pub(crate) fn age(
        &self,
        boot: Option<Boot>,
        now: Timestamp,
        running_for: Duration,
    ) -> Duration {
        match (&self.recovered_in, boot) {
            (Some(then), Some(boot)) if then.id == boot.id => {
                boot.uptime.saturating_sub(then.uptime)
            }
            _ => now.since(self.recovered_at).max(running_for),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn age_depends_on_the_wall_clock_only_after_a_reboot() {
        let seconds = Duration::from_secs;
        let boot = |id: &str, uptime| Some(Boot { id: id.to_owned(), uptime: seconds(uptime) });
        let former = FormerCluster {
            cluster_id: String::new(),
            peer_name: String::new(),
            recovered_at: Timestamp(1_000_000),
            recovered_in: boot("first", 100),
            members: Vec::new(),
            certificate: None,
        };
        let age =
            |boot, now_s: i64| former.age(boot, Timestamp(now_s * 1000), seconds(5)).as_secs();
        assert_eq!([0, 1060, 9000].map(|now| age(boot("first", 160), now)), [60; 3]);
        assert_eq!([0, 1060].map(|now| age(boot("second", 9000), now)), [5, 60]);
    }
}
