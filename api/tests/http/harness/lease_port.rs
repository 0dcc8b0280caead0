//! A lease job that does nothing, so that tests can take the leader's steps themselves.

use std::sync::Arc;

use conclave_api_core::leases::{LeaseJobError, LeasePort};
use conclave_api_core::ports::{Clock, StateStore};
use conclave_api_types::issuer_status::{IssuerStatus, SweepResult};
use conclave_domain::rules::lease::DatabaseIssuer;
use conclave_domain::types::id::AccountName;
use conclave_domain::types::time::Timestamp;
use futures::future::{BoxFuture, ok};

pub(super) struct IdleLeaseJob {
    pub(super) state: StateStore,
    pub(super) clock: Arc<dyn Clock>,
}

impl LeasePort for IdleLeaseJob {
    fn cluster_id(&self) -> &'static str {
        "0123456789abcdef"
    }

    fn now(&self) -> Timestamp {
        self.clock.now()
    }

    fn issuers(
        &self,
        account: AccountName,
    ) -> BoxFuture<'_, Result<Vec<IssuerStatus>, LeaseJobError>> {
        let status =
            |name| IssuerStatus { account: account.to_string(), name, ..IssuerStatus::default() };
        Box::pin(ok(self.state.read(|view| {
            DatabaseIssuer::all(view.state, &account).map(|(key, _)| status(key.issuer)).collect()
        })))
    }

    fn sweep(
        &self,
        _: AccountName,
        _: String,
        all: bool,
    ) -> BoxFuture<'_, Result<SweepResult, LeaseJobError>> {
        Box::pin(ok(SweepResult { dropped: all.into(), ..SweepResult::default() }))
    }
}
