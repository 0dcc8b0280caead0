//! The metrics of this crate: names, units and help texts.

use metrics::{Unit, counter, describe_counter, describe_gauge, gauge};

/// Seconds until the active root or intermediate of a service CA ends.
pub const CA_SECONDS_LEFT: &str = "conclave_service_ca_seconds_left";
/// Services whose certificate and key the cluster keeps, by CA.
pub const CA_KEPT_CERTIFICATES: &str = "conclave_service_ca_services";
/// 1 while a service CA cannot sign, else 0.
pub const CA_FAILING: &str = "conclave_service_ca_failing";
/// Certificates that policies declare (leader only).
pub const DECLARED_CERTIFICATES: &str = "conclave_declared_certificates";
/// Declared certificates that cannot be issued or renewed (leader only).
pub const DECLARED_FAILING: &str = "conclave_declared_certificates_failing";
/// Consumers that still use the declared certificate before the present one (leader only).
pub const DECLARED_BEHIND: &str = "conclave_declared_certificates_behind";
/// Certificates that this node has issued for services: `kept` with their key, `signed` for a request of
/// the service mesh, or the protocol of the request.
pub const CA_ISSUED: &str = "conclave_service_ca_issued_total";
/// Certificates that this node failed to issue.
pub const CA_REFUSED: &str = "conclave_service_ca_refused_total";

/// Gauges are floats, which represent every 32-bit number exactly.
pub(crate) fn exact(number: impl TryInto<i32>) -> f64 {
    f64::from(number.try_into().unwrap_or(i32::MAX))
}

/// Clears what only the leader measures, so that a former leader does not keep an alert firing.
pub(crate) fn reset_leader_gauges() {
    for metric in [DECLARED_BEHIND, DECLARED_CERTIFICATES, DECLARED_FAILING] {
        gauge!(metric).set(0.0);
    }
}

/// Registers the metrics with their initial values.
pub fn describe() {
    describe_gauge!(
        CA_SECONDS_LEFT,
        Unit::Seconds,
        "Time until the active root or intermediate of a service CA expires"
    );
    describe_gauge!(
        CA_KEPT_CERTIFICATES,
        Unit::Count,
        "Number of services whose certificate and key are stored in the cluster"
    );
    describe_gauge!(
        CA_FAILING,
        Unit::Count,
        "1 if a service CA cannot sign certificates, 0 otherwise"
    );
    // Until there is a service mesh.
    for metric in [CA_SECONDS_LEFT, CA_KEPT_CERTIFICATES, CA_FAILING] {
        gauge!(metric, "ca" => "connect").set(f64::NAN);
    }
    describe_gauge!(
        DECLARED_CERTIFICATES,
        Unit::Count,
        "Number of certificates declared in policy (leader only)"
    );
    describe_gauge!(
        DECLARED_FAILING,
        Unit::Count,
        "Declared certificates that cannot be issued or renewed (leader only)"
    );
    describe_gauge!(
        DECLARED_BEHIND,
        Unit::Count,
        "Consumers that still use the previous version of a declared certificate (leader only)"
    );
    reset_leader_gauges();
    describe_counter!(CA_ISSUED, Unit::Count, "Certificates issued for services, by kind");
    describe_counter!(CA_REFUSED, Unit::Count, "Certificates that could not be issued, by kind");
    for kind in ["kept", "signed", "conjur", "vault", "acme"] {
        counter!(CA_ISSUED, "kind" => kind).increment(0);
        counter!(CA_REFUSED, "kind" => kind).increment(0);
    }
}
