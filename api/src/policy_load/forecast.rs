//! Compares the removals that a load has planned with those that the log has made, for the audit trail.

use std::collections::BTreeSet;
use std::time::Duration;

use conclave_api_core::error::ApiError;
use conclave_api_core::request::repetition::events_of_command;
use conclave_api_core::services::Services;
use conclave_domain::model::effect::RowKey;
use conclave_domain::model::event::Event;
use conclave_domain::model::precondition::Precondition;
use conclave_domain::model::records::RequestId;
use conclave_domain::model::removal::removed_row;

const WAIT_MAX: Duration = Duration::from_secs(10);

/// The rows that a plan expects to remove. The log removes others if the deleted records have changed meanwhile.
pub(crate) struct Forecast(BTreeSet<RowKey>);

impl Forecast {
    /// `None` if the log applies the plan as it is.
    pub(crate) fn of(based_on: &Precondition, changes: &[Event]) -> Option<Self> {
        based_on.removals().map(|_| Self(changes.iter().filter_map(removed_row).collect()))
    }

    /// The changes among the events of the load's entry, if they differ from the plan.
    pub(crate) fn correction<'a>(&self, entry: &'a [Event]) -> Option<&'a [Event]> {
        let end = entry.iter().position(|event| matches!(event, Event::PolicyLoaded { .. }))?;
        let removed: BTreeSet<_> = entry[..end].iter().filter_map(removed_row).collect();
        (removed != self.0).then_some(&entry[..end])
    }

    /// The removals among the events of the load's entry that the plan did not list.
    pub(crate) fn unforeseen(&self, entry: &[Event]) -> Vec<Event> {
        let is_new = |event: &&Event| removed_row(event).is_some_and(|row| !self.0.contains(&row));
        self.correction(entry).unwrap_or_default().iter().filter(is_new).cloned().collect()
    }
}

/// The events of a committed load. It has succeeded, so an error only leaves the forecast uncorrected.
pub(crate) async fn entry_events(
    services: &Services,
    index: u64,
    id: &RequestId,
) -> Option<Vec<Event>> {
    let applied = services.proposer.wait_applied(index, WAIT_MAX).await.map_err(ApiError::from);
    let events = applied.and_then(|()| events_of_command(&services.state.current().view(), id));
    let warn = |error: &ApiError| {
        tracing::warn!(index, reason = %error.reason(), "policy.load audited as planned, because its entry is unreadable");
    };
    events.inspect_err(warn).ok()
}
