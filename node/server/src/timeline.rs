//! Detects that a promotion has replaced the state of a running node. The new state may lack what the old one had, and
//! reuses numbers such as those of data keys, certificates and audit records.

use std::time::Duration;

use conclave_api_core::timeline::promotion;
use conclave_domain::site_types::Promotion;
use conclave_storage::StateStore;

use crate::process::cadence::next_round;

const CHECK_EVERY: Duration = Duration::from_millis(500);

/// The promotion that started the timeline of the newest state; `None` for the first timeline.
pub(crate) fn current(state: &StateStore) -> Option<Promotion> {
    state.read(|view| promotion(view.state))
}

/// Runs `work` until it ends or the timeline changes.
pub(crate) async fn during<T>(state: &StateStore, work: impl Future<Output = T>) -> Option<T> {
    let timeline = current(state);
    let replaced = async {
        while current(state) == timeline {
            next_round(CHECK_EVERY).await;
        }
    };
    tokio::select! {
        result = work => Some(result),
        () = replaced => None,
    }
}
