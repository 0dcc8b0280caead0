//! Metrics: the Prometheus recorder, and the names, units and help texts of this crate's metrics.

use std::time::Duration;

use metrics::{Unit, counter, describe_counter, describe_gauge, gauge};
use metrics_exporter_prometheus::{BuildError, PrometheusBuilder, PrometheusHandle};
use tokio::time::{MissedTickBehavior, interval};

/// Upper bounds of all histogram buckets, in seconds: all histograms measure time.
const BUCKETS_S: [f64; 13] =
    [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0];
/// How often observations are moved into buckets. Until then each takes 16 bytes.
const UPKEEP_EVERY: Duration = Duration::from_secs(5);

/// Variables whose last rotation failed; on the leader, else 0.
pub const ROTATIONS_FAILING: &str = "conclave_rotation_failing";
/// Secrets from before `keys rotate-all` that have not been rotated.
pub const EXPOSED_SECRETS: &str = "conclave_exposed_secrets";
/// Rotations tried, by outcome; on the leader.
pub const ROTATIONS: &str = "conclave_rotations_total";

/// Leases, by issuer and state; on the leader, like the next four.
pub const LEASES: &str = "conclave_leases";
/// Steps of the lease job, by the operation and outcome of their audit records.
pub const LEASE_OPERATIONS: &str = "conclave_lease_operations_total";
/// Age of an issuer's oldest pending revocation, or 0.
pub const LEASE_REVOCATION_AGE: &str = "conclave_lease_revocation_age_seconds";
/// 1 while operations on an issuer's database fail, else 0.
pub const ISSUER_FAILING: &str = "conclave_issuer_failing";
/// Users without a lease that could not be dropped, by issuer.
pub const ISSUER_LEFTOVER_USERS: &str = "conclave_issuer_leftover_users";

/// Seconds until a certificate expires, by its name.
pub const CERTIFICATE_SECONDS_LEFT: &str = "conclave_certificate_seconds_left";
/// Generation of the active certificate, by its name.
pub const CERTIFICATE_REVISION: &str = "conclave_certificate_revision";
/// Members that should have loaded a certificate and have not, by its name.
pub const CERTIFICATE_NOT_LOADED: &str = "conclave_certificate_not_loaded";
/// Seconds by which a member's clock is ahead of the leader's, by node id.
pub const CLOCK_AHEAD: &str = "conclave_clock_ahead_seconds";
/// Records of the audit chain that this member has not compressed and indexed yet.
pub const AUDIT_UNINDEXED: &str = "conclave_audit_unindexed_records";
/// Records of the audit chain whose file this member lacks.
pub const AUDIT_MISSING: &str = "conclave_audit_missing_records";
/// Groups of audit batches that this node has proposed as the leader.
pub const AUDIT_GROUPS: &str = "conclave_audit_groups_total";
/// Records of the audit chain that an output has not processed yet.
pub const AUDIT_OUTPUT_LAG: &str = "conclave_audit_output_lag_records";
/// 1 if the last attempt to archive or delete audit records failed; on the leader, else 0.
pub const AUDIT_RETENTION_FAILING: &str = "conclave_audit_retention_failing";

/// Seconds until the first of the certificates that Conclave cannot renew expires, by their kind.
pub const MANUAL_RENEWAL: &str = "conclave_manual_renewal_seconds_left";

/// Bytes that this node can still write to the disk of its data directory.
pub const DISK_FREE: &str = "conclave_disk_free_bytes";
/// Below this many bytes the disk is nearly full.
pub const DISK_RESERVE: &str = "conclave_disk_reserve_bytes";
/// 1 while the cluster takes no writes because disks are nearly full, else 0.
pub const WRITES_REFUSED: &str = "conclave_writes_refused";

/// Seconds since the newest verified backup or, if there is none, since the schedule started.
pub const BACKUP_AGE: &str = "conclave_backup_age_seconds";
/// Seconds between scheduled backups.
pub const BACKUP_INTERVAL: &str = "conclave_backup_interval_seconds";
/// 1 if this node's last attempt failed, else 0.
pub const BACKUP_FAILING: &str = "conclave_backup_failing";

/// Starts recording metrics; returns the handle that renders them as Prometheus text.
///
/// # Errors
/// When a recorder is already installed.
pub fn start() -> Result<PrometheusHandle, BuildError> {
    let handle = recorder()?.install_recorder()?;
    describe();
    tokio::spawn(run_upkeep(handle.clone()));
    Ok(handle)
}

fn recorder() -> Result<PrometheusBuilder, BuildError> {
    PrometheusBuilder::new().set_buckets(&BUCKETS_S)
}

/// Keeps memory bounded while nobody scrapes.
async fn run_upkeep(handle: PrometheusHandle) {
    let mut ticks = interval(UPKEEP_EVERY);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        handle.run_upkeep();
    }
}

/// Registers units and help texts. Called once, at start.
fn describe() {
    describe_gauge!(
        ROTATIONS_FAILING,
        Unit::Count,
        "Variables whose last rotation failed (leader only)"
    );
    describe_gauge!(CERTIFICATE_SECONDS_LEFT, Unit::Seconds, "Time until a certificate expires");
    describe_gauge!(CERTIFICATE_REVISION, Unit::Count, "Generation of the active certificate");
    describe_gauge!(
        CERTIFICATE_NOT_LOADED,
        Unit::Count,
        "Number of members that have not yet loaded a certificate"
    );
    describe_gauge!(
        CLOCK_AHEAD,
        Unit::Seconds,
        "Offset of a member's clock from the leader's clock (positive if ahead)"
    );
    describe_counter!(ROTATIONS, Unit::Count, "Rotation attempts, by outcome (leader only)");
    describe_gauge!(EXPOSED_SECRETS, Unit::Count, "Exposed secrets that have not been rotated");
    // Alerts on a missing metric never fire, so these exist from the start.
    gauge!(EXPOSED_SECRETS).set(0.0);
    gauge!(ROTATIONS_FAILING).set(0.0);
    for outcome in ["success", "failure"] {
        counter!(ROTATIONS, "outcome" => outcome).increment(0);
    }
    describe_gauge!(DISK_FREE, Unit::Bytes, "Free disk space for this node, including its reserve");
    describe_gauge!(
        DISK_RESERVE,
        Unit::Bytes,
        "Free disk space below which the disk is considered nearly full"
    );
    describe_gauge!(
        WRITES_REFUSED,
        Unit::Count,
        "1 if the cluster rejects writes because disks are nearly full, 0 otherwise"
    );
    describe_gauge!(BACKUP_AGE, Unit::Seconds, "Age of the newest verified backup in the store");
    describe_gauge!(BACKUP_INTERVAL, Unit::Seconds, "Configured time between scheduled backups");
    describe_gauge!(BACKUP_FAILING, Unit::Count, "1 if the last backup failed, 0 otherwise");
    describe_gauge!(LEASES, Unit::Count, "Leases, by issuer and state (leader only)");
    describe_counter!(
        LEASE_OPERATIONS,
        Unit::Count,
        "Operations on leases and their users (leader only)"
    );
    for operation in ["create-user", "expire", "withdraw", "lock-user", "drop-user"] {
        counter!(LEASE_OPERATIONS, "operation" => operation, "outcome" => "success").increment(0);
    }
    for operation in ["create-user", "lost"] {
        counter!(LEASE_OPERATIONS, "operation" => operation, "outcome" => "failure").increment(0);
    }
    describe_gauge!(
        LEASE_REVOCATION_AGE,
        Unit::Seconds,
        "Age of the oldest pending revocation (leader only)"
    );
    describe_gauge!(
        ISSUER_FAILING,
        Unit::Count,
        "1 if database operations are failing, 0 otherwise (leader only)"
    );
    describe_gauge!(
        ISSUER_LEFTOVER_USERS,
        Unit::Count,
        "Database users that could not be dropped (leader only)"
    );
    conclave_pki::metrics::describe();
    describe_gauge!(
        MANUAL_RENEWAL,
        Unit::Seconds,
        "Time until the first certificate that Conclave cannot renew expires, by kind"
    );
    describe_gauge!(AUDIT_UNINDEXED, Unit::Count, "Audit records not yet compressed and indexed");
    describe_gauge!(AUDIT_MISSING, Unit::Count, "Audit records that this member has yet to fetch");
    describe_counter!(AUDIT_GROUPS, Unit::Count, "Groups of audit batches proposed as the leader");
    describe_gauge!(AUDIT_OUTPUT_LAG, Unit::Count, "Audit records not yet delivered, by output");
    describe_gauge!(
        AUDIT_RETENTION_FAILING,
        Unit::Count,
        "1 if expired audit records cannot be archived or deleted, 0 otherwise"
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resident_bytes() -> u64 {
        let text = std::fs::read_to_string("/proc/self/statm").unwrap();
        text.split(' ').nth(1).unwrap().parse::<u64>().unwrap() * 4096
    }

    #[tokio::test(start_paused = true)]
    async fn histogram_memory_stays_bounded_without_scrapes() {
        let recorder = recorder().unwrap().build_recorder();
        let requests = metrics::with_local_recorder(&recorder, || metrics::histogram!("seconds"));
        let upkeep = tokio::spawn(run_upkeep(recorder.handle()));
        let before = resident_bytes();
        for _ in 0..32 {
            for _ in 0..500_000 {
                requests.record(0.003);
            }
            tokio::time::sleep(UPKEEP_EVERY).await;
        }
        // Stored individually they would take 256 MB.
        let grown = resident_bytes().saturating_sub(before);
        assert!(grown < 100 << 20, "{grown} bytes more");
        upkeep.abort();
        let text = recorder.handle().render();
        assert!(text.contains("seconds_bucket{le=\"0.005\"} 16000000"), "{text}");
        assert!(text.contains("seconds_bucket{le=\"0.0025\"} 0"), "{text}");
    }
}
