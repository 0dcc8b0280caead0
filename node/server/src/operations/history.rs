//! The operation that searches the change history.

use conclave_api::events::read_history;
use conclave_common::exit::{Context, Exit};
use conclave_domain::types::budget::Budget;
use conclave_operations::SearchHistory;

use super::call::{Call, Outcome, Perform};
pub use crate::admin::protocol::{HistoryEvent, HistoryFilter, HistoryItem, HistoryPage};

impl Perform for SearchHistory {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let version = call.node.core.state.current();
        let cache = call.node.app.page_cache.clone();
        let role = call.remote().map(|remote| remote.role.clone());
        let read = move || {
            let auditor = role.as_ref().map(Into::into);
            read_history(&version.view(), &cache, auditor, &self.filter, Budget::UNLIMITED)
                .context(Exit::Fault, "cannot read the history")
        };
        call.node.core.control.blocking(read).await
    }
}
