//! What operations share when they change the cluster.

use std::time::Duration;

use conclave_common::exit::{Exit, Failure};

/// How long to wait until a change has taken effect.
pub(super) const CHANGE_DEADLINE: Duration = Duration::from_secs(20);
/// How often to check whether it has.
pub(super) const CHANGE_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Why a node with a master key can still be sealed.
pub(super) const NO_KEYRING: &str = "it has no keyring yet";

pub(super) fn sealed_failure() -> Failure {
    Failure::new(Exit::Unavailable, format!("this node is sealed: {NO_KEYRING}"))
}
