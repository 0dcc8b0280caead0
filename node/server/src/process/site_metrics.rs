//! The metrics of sites. They exist in every cluster, because an alert on a missing metric never fires.

use conclave_raft::RaftHandle;
use conclave_raft::timeline::Phase;
use metrics::{Unit, describe_gauge, gauge};

/// Called whenever metrics are scraped.
pub(crate) fn publish(raft: &RaftHandle) {
    let flags = [
        ("conclave_site_passive", "1 if this node is a passive voter", raft.is_passive()),
        (
            "conclave_site_fenced",
            "1 if this node is fenced or waiting for a promotion to finish",
            raft.timeline_phase() != Phase::Current,
        ),
        (
            "conclave_site_conflict",
            "1 if both sites were promoted independently",
            raft.timeline_conflict().is_some(),
        ),
        (
            "conclave_site_writes_suspended",
            "1 if an expired site lease or a conflict prevents writes (leader only)",
            raft.are_writes_suspended(),
        ),
    ];
    for (name, help, is_set) in flags {
        describe_gauge!(name, Unit::Count, help);
        gauge!(name).set(f64::from(u8::from(is_set)));
    }
    let durations = [
        (
            "conclave_site_staleness_seconds",
            "Time since a majority of the passive site was in sync (leader only)",
            raft.passive_site_staleness(),
        ),
        (
            "conclave_site_switch_seconds",
            "Duration of the site switch that is in progress",
            raft.site_switch_age(),
        ),
    ];
    for (name, help, duration) in durations {
        describe_gauge!(name, Unit::Seconds, help);
        gauge!(name).set(duration.unwrap_or_default().as_secs_f64());
    }
}
