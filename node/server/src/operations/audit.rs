//! The operations that read the audit chain.

use conclave_api_core::audit::filter::{AuditSearch as _, PAGE_BYTES_MAX, PAGE_RECORDS_MAX};
use conclave_common::clock::SystemClock;
use conclave_common::exit::{Exit, Failure, error_chain};
use conclave_domain::types::budget::Budget;
use conclave_domain::types::time::Clock;
use conclave_operations::{ReadAudit, SearchAudit};
use conclave_storage::StorageError;

use super::call::{Call, Outcome, Perform};
use crate::audit::page::AuditPage;

fn unreadable(fault: StorageError) -> Failure {
    if matches!(fault, StorageError::AuditRecordsMissing { .. }) {
        return Failure::new(Exit::Unavailable, fault);
    }
    Failure::new(Exit::Fault, format!("cannot read the audit chain: {}", error_chain(&fault)))
}

impl Perform for ReadAudit {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let (node, state) = (call.node, call.node.core.state.clone());
        // Read the head first, so that all records up to it exist when they are read.
        let head = state.read(|view| view.state.audit_head());
        let keys = node.core.keys.current()?;
        let read = move || {
            state.audit_records(self.from, PAGE_RECORDS_MAX, PAGE_BYTES_MAX).map_err(unreadable)
        };
        let page = AuditPage {
            cluster_id: node.identity.cluster_id.clone(),
            keys: keys.audit_keys,
            head,
            end: keys.audit_key.sign_checkpoint(head.last, head.hash, SystemClock.now()).to_text(),
            records: node.core.control.blocking(read).await?,
        };
        Ok(page.into())
    }
}

impl Perform for SearchAudit {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let version = call.node.core.state.current();
        let search = move || {
            let page = self.filter.search(version.view().audit_chain(), None, Budget::UNLIMITED);
            page.map_err(unreadable)
        };
        call.node.core.control.blocking(search).await
    }
}
