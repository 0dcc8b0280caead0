//! The audit records of the lease job.

use conclave_api_core::audit::{Outcome, Record, Severity};
use conclave_domain::model::issuer::issuer_policy;
use conclave_domain::model::lease::{Failure, Lease, LeaseId, LeaseState, RevocationReason, Step};
use conclave_domain::model::records::IssuerKey;
use conclave_domain::rules::lease::has_revoked_login;
use conclave_domain::state::State;
use conclave_domain::types::time::Timestamp;

/// `None` for the removal of a failed lease, whose failure is already recorded.
pub(super) fn of_step(state: &State, id: LeaseId, step: &Step, at: Timestamp) -> Option<Record> {
    let lease = state.leases().get(id)?;
    let user = describe_user(lease);
    let (operation, outcome, message) = match step {
        Step::Activate => ("create-user", Outcome::Success, format!("conclave created {user}")),
        Step::Fail(failure) => (
            "create-user",
            Outcome::Failure,
            format!("conclave failed to create {user}: {}", describe_failure(failure)),
        ),
        Step::Expire => {
            let reason = if lease.is_valid(at) {
                RevocationReason::TokenExpired
            } else {
                RevocationReason::Expired
            };
            ("expire", Outcome::Success, revoking(lease, describe_reason(reason)))
        }
        Step::Withdraw => {
            let reason = if has_revoked_login(state, lease) {
                RevocationReason::TokenRevoked
            } else {
                RevocationReason::Unauthorized
            };
            return Some(of_withdrawal(id, lease, describe_reason(reason), at));
        }
        Step::Remove => {
            let LeaseState::Revoking { reason, .. } = lease.state else { return None };
            (
                "lock-user",
                Outcome::Success,
                format!("conclave locked {user}: {}", describe_reason(reason)),
            )
        }
        Step::Lose => (
            "lost",
            Outcome::Failure,
            format!("conclave removed a lease because {user} no longer exists"),
        ),
    };
    Some(about(id, lease, record(operation, outcome, message, at)))
}

pub(super) fn of_withdrawal(id: LeaseId, lease: &Lease, reason: &str, at: Timestamp) -> Record {
    about(id, lease, record("withdraw", Outcome::Success, revoking(lease, reason), at))
}

pub(super) fn of_loss(id: LeaseId, lease: &Lease, at: Timestamp) -> Record {
    about(
        id,
        lease,
        record("lost", Outcome::Failure, revoking(lease, "the user no longer exists"), at),
    )
}

fn about(id: LeaseId, lease: &Lease, record: Record) -> Record {
    let subject = vec![
        ("resource".into(), lease.variable.to_string()),
        ("role".into(), lease.holder.to_string()),
        ("lease".into(), id.to_text(&lease.variable)),
        ("username".into(), lease.username.clone()),
    ];
    Record { subject, ..record }
}

pub(super) fn of_swept_user(issuer: &IssuerKey, name: &str, at: Timestamp) -> Record {
    let policy = issuer_policy(issuer).map(|policy| ("resource".into(), policy.to_string()));
    let subject = policy.into_iter().chain([("username".into(), name.to_owned())]).collect();
    let message = format!("conclave dropped database user {name}, which had no lease");
    Record { subject, ..record("drop-user", Outcome::Success, message, at) }
}

fn revoking(lease: &Lease, reason: &str) -> String {
    format!("conclave is revoking {}: {reason}", describe_user(lease))
}

fn describe_user(lease: &Lease) -> String {
    format!("database user {} for {}", lease.username, lease.holder)
}

const fn describe_reason(reason: RevocationReason) -> &'static str {
    match reason {
        RevocationReason::Expired => "the lease expired",
        RevocationReason::Requested => "the lease was revoked",
        RevocationReason::Deleted => "the holder or the variable was deleted",
        RevocationReason::Unauthorized => "the lease is no longer authorized",
        RevocationReason::TokenExpired => "the Vault token that requested the lease expired",
        RevocationReason::TokenRevoked => {
            "the Vault token that requested the lease, or its login, was revoked"
        }
    }
}

fn describe_failure(failure: &Failure) -> &str {
    match failure {
        Failure::Refused { message, .. } => message,
        Failure::Unreachable => "the database is unreachable",
        Failure::TimedOut => "the operation timed out",
        Failure::KeyRotated => "the root key was rotated during the request",
    }
}

fn record(operation: &'static str, outcome: Outcome, message: String, at: Timestamp) -> Record {
    Record {
        at,
        request_id: String::new(),
        message_id: "lease",
        operation: operation.into(),
        outcome,
        severity: if outcome == Outcome::Success { Severity::Info } else { Severity::Warning },
        user: None,
        authenticator: None,
        service: None,
        subject: Vec::new(),
        client_ip: String::new(),
        policy: None,
        message,
    }
}
