//! Waits until the audit records that the members have written so far are in the chain. A report that draws conclusions
//! from the absence of records must know whether any are still on their way.

use std::collections::BTreeMap;
use std::time::Duration;

use conclave_api_core::error::ApiError;
use conclave_api_core::ports::HealthError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::services::Services;
use conclave_domain::model::records::ClusterMember;
use futures::future::join_all;
use serde_json::Value;
use tokio::time::{Instant, sleep};

/// A healthy member needs a fraction of this time.
const WAIT_MAX: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The number of members whose records may still be missing afterwards. The request moves to a newer view.
pub(super) async fn late_members(call: &mut RequestContext) -> Result<usize, ApiError> {
    let members = call.with_view(|view, _| Ok(view.state.cluster_members().clone()))?;
    call.release_view();
    let services = &call.services.clone();
    let late = wait_for_records(services, &members, Some(call.deadline)).await;
    call.progress.version = Some(services.current_state());
    Ok(late)
}

/// Returns the number of late members. It uses at most half of the time until `deadline`.
pub(super) async fn wait_for_records(
    services: &Services,
    members: &BTreeMap<u64, ClusterMember>,
    deadline: Option<Instant>,
) -> usize {
    let asked = members.values().map(|member| last_written(services, &member.name));
    let responses = members.keys().zip(join_all(asked).await);
    let mut pending: Vec<_> = responses.filter_map(|(node, last)| Some((*node, last?))).collect();
    let (silent, now) = (members.len() - pending.len(), Instant::now());
    let deadline = now + deadline.map_or(WAIT_MAX, |end| WAIT_MAX.min(end.duration_since(now) / 2));
    loop {
        services.state.read(|view| {
            pending.retain(|(node, last)| view.state.last_audit_sequence(*node) < *last);
        });
        if pending.is_empty() || Instant::now() >= deadline {
            return silent + pending.len();
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// The number of a member's last record. `None` if it is unreachable, or runs a release that does not report it.
async fn last_written(services: &Services, member: &str) -> Option<u64> {
    match services.proposer.member_health(member).await {
        Ok(health) => {
            let document: Value = serde_json::from_slice(&health.document).ok()?;
            document["audit_queue"]["written"].as_u64()
        }
        Err(HealthError::ThisNode) => Some(services.spool.status().written),
        Err(HealthError::MemberNotFound | HealthError::Unreachable(_)) => None,
    }
}
