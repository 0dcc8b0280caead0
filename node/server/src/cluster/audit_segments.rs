//! Tells other members which audit records this one has, and gives them those that they lack.

use std::ops::Range;
use std::time::Duration;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_control::Control;
use conclave_raft::ServiceError;
use conclave_storage::{StateStore, StorageError};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use rangemap::RangeSet;
use serde::{Deserialize, Serialize};

/// Body: a request of this module, JSON. Response: an inventory, JSON, or packed records, which are empty if the member
/// lacks any of them.
pub const SERVICE_AUDIT_SEGMENTS: u8 = 23;

const UNREADABLE: &str = "cannot read the audit chain";
const INVENTORY_DEADLINE: Duration = Duration::from_secs(5);
/// Enough for the largest segment on the slowest link.
const RECORDS_DEADLINE: Duration = Duration::from_mins(10);

#[derive(Serialize, Deserialize)]
enum Request {
    /// With `is_fresh`, the member looks for its files again.
    Inventory {
        is_fresh: bool,
    },
    Records(Range<u64>),
}

/// The audit records of one member.
#[derive(Serialize, Deserialize)]
pub(crate) struct Inventory {
    numbers: Range<u64>,
    missing: Vec<Range<u64>>,
}

impl Inventory {
    fn take(state: &StateStore, is_fresh: bool) -> Result<Self, StorageError> {
        // In this order, a snapshot that is installed meanwhile cannot make the member seem to have more.
        let head = state.read(|view| view.state.audit_head());
        let known = state.missing_audit_records().filter(|_| !is_fresh);
        let missing = known.map_or_else(|| state.survey_segments(), Ok)?;
        Ok(Self { numbers: head.first..head.last + 1, missing: missing.into_iter().collect() })
    }

    pub(crate) fn held(&self) -> RangeSet<u64> {
        let mut held =
            RangeSet::from_iter(Some(self.numbers.clone()).filter(|all| !all.is_empty()));
        self.missing().for_each(|numbers| held.remove(numbers));
        held
    }

    fn missing(&self) -> impl Iterator<Item = Range<u64>> {
        self.missing.iter().filter(|numbers| !numbers.is_empty()).cloned()
    }
}

/// Answers [`SERVICE_AUDIT_SEGMENTS`].
///
/// # Errors
/// When the request is invalid, or the chain cannot be read.
pub async fn respond(control: &Control, body: &[u8]) -> Result<Vec<u8>, ServiceError> {
    let request = serde_json::from_slice(body).map_err(|error| ServiceError(error.to_string()))?;
    let state = control.state().clone();
    let response = control.blocking(move || match request {
        Request::Inventory { is_fresh } => {
            let inventory = Inventory::take(&state, is_fresh).context(Exit::Fault, UNREADABLE)?;
            serde_json::to_vec(&inventory).context(Exit::Fault, UNREADABLE)
        }
        Request::Records(numbers) => {
            let packed = state.current().view().audit_chain().pack(numbers);
            Ok(packed.context(Exit::Fault, UNREADABLE)?.unwrap_or_default())
        }
    });
    response.await.map_err(|failure| ServiceError(failure.message))
}

/// The inventories of the other members that respond, the nearest first.
pub(crate) async fn inventories(control: &Control, is_fresh: bool) -> Vec<(u64, Inventory)> {
    let members: Vec<u64> =
        control.state().read(|view| view.state.cluster_members().keys().copied().collect());
    let ask = async |id| {
        let body = serde_json::to_vec(&Request::Inventory { is_fresh }).ok()?;
        let response = control.raft().call(id, SERVICE_AUDIT_SEGMENTS, body, INVENTORY_DEADLINE);
        Some((id, serde_json::from_slice(&response.await.ok()?).ok()?))
    };
    let others = members.into_iter().filter(|id| *id != control.node_id());
    let responses: Vec<_> = others.map(ask).collect::<FuturesUnordered<_>>().collect().await;
    responses.into_iter().flatten().collect()
}

/// These records, packed by a member.
pub(crate) async fn fetch(control: &Control, member: u64, numbers: Range<u64>) -> Option<Vec<u8>> {
    let body = serde_json::to_vec(&Request::Records(numbers)).ok()?;
    let response = control.raft().call_bulk(member, SERVICE_AUDIT_SEGMENTS, body, RECORDS_DEADLINE);
    response.await.ok().filter(|packed| !packed.is_empty())
}

/// Refuses to remove a member that may have the last copy of audit records.
pub(crate) async fn check_removal(control: &Control, removed: u64) -> Result<(), Failure> {
    let state = control.state().clone();
    let take = move || {
        let own = Inventory::take(&state, true)?;
        let sealed = own.numbers.start..state.read(|view| view.audit_chain().sealed_end())?;
        Ok::<_, StorageError>((own, sealed))
    };
    let (own, sealed) = control.blocking(move || take().context(Exit::Fault, UNREADABLE)).await?;
    if sealed.is_empty() || (own.missing.is_empty() && removed != control.node_id()) {
        return Ok(());
    }
    let needed = RangeSet::from_iter(Some(sealed));
    let mut all = inventories(control, true).await;
    all.push((control.node_id(), own));
    let Some(Range { start, end }) = last_copies(&all, removed, needed).into_iter().next() else {
        return Ok(());
    };
    let text = format!(
        "no other reachable member has the audit records {start} to {}; keep the member running until the others have \
         fetched them, or accept their loss with `conclave cluster remove --lose-audit-records`",
        end - 1
    );
    Err(Failure::new(Exit::Refused, text))
}

/// Those of the `needed` records that no remaining member has, unless `removed` is known to lack them too.
fn last_copies(
    inventories: &[(u64, Inventory)],
    removed: u64,
    mut needed: RangeSet<u64>,
) -> RangeSet<u64> {
    for (id, inventory) in inventories {
        let unaffected =
            if *id == removed { inventory.missing().collect() } else { inventory.held() };
        for numbers in unaffected {
            needed.remove(numbers);
        }
    }
    needed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removal_risks_the_records_that_no_remaining_member_has() {
        let member = |id, end, missing: &[(u64, u64)]| {
            let missing = missing.iter().map(|(start, end)| *start..*end).collect();
            (id, Inventory { numbers: 1..end, missing })
        };
        let at_risk = |all: &[_], first| {
            last_copies(all, 3, std::iter::once(first..100).collect())
                .into_iter()
                .map(|one| (one.start, one.end))
                .collect::<Vec<_>>()
        };
        assert_eq!(at_risk(&[member(1, 100, &[(1, 50)]), member(2, 100, &[(50, 90)])], 1), []);
        assert_eq!(
            at_risk(&[member(1, 100, &[(1, 60)]), member(2, 100, &[(50, 90)])], 1),
            [(50, 60)]
        );
        assert_eq!(
            at_risk(&[member(1, 100, &[(1, 60)]), member(2, 40, &[])], 1),
            [(40, 60)],
            "lagging"
        );
        assert_eq!(at_risk(&[member(1, 100, &[(1, 60)])], 20), [(20, 60)], "expired");
        assert_eq!(at_risk(&[member(3, 100, &[])], 1), [(1, 100)], "no other member responds");
        assert_eq!(
            at_risk(&[member(1, 100, &[(1, 60)]), member(3, 100, &[(1, 30)])], 1),
            [(30, 60)]
        );
    }
}
