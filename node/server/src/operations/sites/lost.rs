//! Lists the changes that promotions have lost, as far as the caller may see them.

use conclave_common::clock::format_time;
use conclave_domain::types::id::AccountName;
use conclave_operations::ListLostChanges;
use conclave_operations::lost::LostChange;
use conclave_operations::results::HistoryEvent;

use crate::lost;
use crate::operations::call::{Call, Outcome, Perform};

/// The fields of which the first that an event has names its subject.
const SUBJECTS: [&str; 5] = ["resource", "role", "policy", "webservice", "factory"];

impl Perform for ListLostChanges {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let mut report = lost::report(call.node).await?;
        let Some(account) = call.only_account() else { return Ok(report) };
        // Earlier changes belong to a deleted account of the same name.
        let created_at = call
            .node
            .core
            .state
            .read(|view| Some(format_time(view.state.account(account)?.created_at)));
        let visible_from =
            created_at.filter(|_| call.remote().is_some_and(|remote| remote.may_audit));
        for LostChange { entry, .. } in &mut report.changes {
            let is_visible = visible_from.as_ref().is_some_and(|from| entry.at >= *from);
            let before = entry.events.len();
            entry.events.retain(|event| is_visible && concerns(event, account));
            report.withheld += usize::from(entry.events.len() < before);
        }
        report.changes.retain(|change| !change.entry.events.is_empty());
        Ok(report)
    }
}

fn concerns(event: &HistoryEvent, account: &AccountName) -> bool {
    let field = |name: &str| event.fields.get(name)?.as_str();
    let subject = SUBJECTS.into_iter().find_map(field);
    subject.is_some_and(|id| id.starts_with(&format!("{account}:")))
}
