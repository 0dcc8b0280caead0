//! What the routes for leases need from their node. Only the leader talks to databases, so other members ask it.

use conclave_api_types::issuer_status::{IssuerStatus, SweepResult};
use conclave_domain::types::id::AccountName;
use conclave_domain::types::time::Timestamp;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};

/// The lease job, as seen from any member. It neither checks permissions nor audits requests.
pub trait LeasePort: Send + Sync + 'static {
    /// The cluster's ID, from which the mark in user names is derived.
    fn cluster_id(&self) -> &str;

    /// The time by the median of the members' clocks.
    fn now(&self) -> Timestamp;

    /// The database issuers of an account, sorted by name.
    fn issuers(
        &self,
        account: AccountName,
    ) -> BoxFuture<'_, Result<Vec<IssuerStatus>, LeaseJobError>>;

    /// Sweeps the issuer of that name, and waits up to 20 s for the result. With `all`, users with another mark are
    /// dropped before they expire.
    fn sweep(
        &self,
        account: AccountName,
        issuer: String,
        all: bool,
    ) -> BoxFuture<'_, Result<SweepResult, LeaseJobError>>;
}

/// Why the lease job has no result.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum LeaseJobError {
    /// There is no leader, or it did not finish in time.
    #[error("{0}")]
    Unavailable(String),
    /// The database is unreachable or refused, or the issuer's variables are invalid.
    #[error("{0}")]
    Database(String),
}
