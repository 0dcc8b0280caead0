//! The operations that read the audit chain.

use conclave_api_core::audit::filter::{AuditSearch as _, PAGE_BYTES_MAX, PAGE_RECORDS_MAX};
use conclave_common::clock::SystemClock;
use conclave_common::exit::{Context, Exit};
use conclave_domain::types::budget::Budget;
use conclave_domain::types::time::Clock;
use conclave_operations::{ReadAudit, SearchAudit};

use super::call::{Call, Outcome, Perform};
use crate::audit::page::AuditPage;

const UNREADABLE: &str = "cannot read the audit chain";

impl Perform for ReadAudit {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let (node, state) = (call.node, call.node.core.state.clone());
        // Read the head first, so that all records up to it exist when they are read.
        let head = state.read(|view| view.state.audit_head());
        let keys = node.core.keys.current()?;
        let read = move || {
            state
                .audit_records(self.from, PAGE_RECORDS_MAX, PAGE_BYTES_MAX)
                .context(Exit::Fault, UNREADABLE)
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
            page.context(Exit::Fault, UNREADABLE)
        };
        call.node.core.control.blocking(search).await
    }
}
