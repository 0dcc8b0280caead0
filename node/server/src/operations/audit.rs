//! The operations that read the audit chain.

use conclave_api_core::audit::filter::{
    AuditSearch as _, PAGE_BYTES_MAX, PAGE_RECORDS_MAX, widen_to_folder,
};
use conclave_common::clock::SystemClock;
use conclave_common::exit::{Exit, Failure};
use conclave_domain::types::budget::Budget;
use conclave_domain::types::time::Clock;
use conclave_operations::results::ResentAudit;
use conclave_operations::{ReadAudit, ResendAudit, SearchAudit};

use super::call::{Call, Outcome, Perform};
use crate::audit::failure::unreadable;
use crate::audit::page::AuditPage;
use crate::jobs::audit_collector::{Collector, resend};

impl Perform for ReadAudit {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let (node, version) = (call.node, call.node.core.state.current());
        let (first, last) = (self.first.unwrap_or(0), version.view().state.audit_head().last);
        if first > last {
            let text = format!("cannot start at record {first}, because the last one is {last}");
            return Err(Failure::new(Exit::Refused, text));
        }
        let keys = node.core.keys.current()?;
        let read = move || {
            let view = version.view();
            let chain = view.audit_chain();
            let records = chain.records(self.from.max(first), PAGE_RECORDS_MAX, PAGE_BYTES_MAX);
            Ok((chain.head_from(first).map_err(unreadable)?, records.map_err(unreadable)?))
        };
        let (head, records) = node.core.control.blocking(read).await?;
        let page = AuditPage {
            cluster_id: node.identity.cluster_id.clone(),
            keys: keys.audit_keys,
            head,
            end: keys.audit_key.sign_checkpoint(head.last, head.hash, SystemClock.now()).to_text(),
            records,
        };
        Ok(page.into())
    }
}

impl Perform for ResendAudit {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let head = call.node.core.state.read(|view| view.state.audit_head());
        let (oldest, newest) = (head.first, head.last);
        let (from, to) = (self.from, self.to.unwrap_or(newest));
        if from < oldest.max(1) || from > to || to > newest {
            let end = self.to.map_or_default(|to| format!(" to {to}"));
            let text = format!(
                "cannot send the records from {from}{end}; specify an ascending range within the chain, {oldest} to {newest}"
            );
            return Err(Failure::new(Exit::Refused, text));
        }
        let collector = Collector::of(call.node).ok_or_else(|| {
            Failure::new(Exit::Configuration, "the cluster has no collector; set audit.collector")
        })?;
        call.record_start(format!("began to send the audit records from {from} to the collector"))
            .await?;
        let last = resend(call.node, &collector, from..=to).await?;
        call.describe(format!("sent the audit records {from} to {last} to the collector again"));
        call.note("last", last.to_string());
        Ok(ResentAudit { last, to })
    }
}

impl Perform for SearchAudit {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let version = call.node.core.state.current();
        let search = move || {
            let (view, mut filter) = (version.view(), self.filter);
            widen_to_folder(view.state, None, &mut filter.subject);
            filter.search(view.audit_chain(), None, Budget::UNLIMITED).map_err(unreadable)
        };
        call.node.core.control.blocking(search).await
    }
}
