//! Fetches the audit records that this member lacks, after it has received a snapshot or found a file damaged.

use std::ops::Range;
use std::time::Duration;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_control::{Control, Job, Next, Scope, Spec};
use conclave_storage::audit::SealedSegment;
use conclave_storage::{StateStore, StorageError};
use metrics::gauge;
use rangemap::RangeSet;

use crate::cluster::audit_segments::{fetch, inventories};
use crate::process::metrics::AUDIT_MISSING;

/// After so many segments, the members are asked again what they have.
const SEGMENTS_PER_ROUND: usize = 64;

pub(super) struct AuditRepair;

impl Job for AuditRepair {
    const SPEC: Spec = Spec::new(
        "audit-repair",
        Scope::Member,
        "Start the members that are down, or copy the segments from a restored backup. Until then, \
         searches of these records fail on this member, and its backups lack them.",
    )
    .every(Duration::from_secs(2))
    .retry(Duration::from_secs(2), Duration::from_mins(1))
    .problem("audit-records-missing");

    /// Begins with the newest records, which most searches need.
    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        let missing = match control.state().missing_audit_records() {
            Some(missing) => missing,
            None => on_disk(control, StateStore::survey_segments).await?,
        };
        gauge!(AUDIT_MISSING).set(u32::try_from(count(&missing)).unwrap_or(u32::MAX));
        if missing.is_empty() {
            return Ok(Next::Idle);
        }
        let members = inventories(control, false).await;
        let members: Vec<_> =
            members.iter().map(|(id, inventory)| (*id, inventory.held())).collect();
        let (mut waiting, mut unavailable, mut repaired) = (missing, RangeSet::new(), 0);
        while let Some(number) = waiting.last().map(|numbers| numbers.end - 1) {
            let Some((segment, numbers)) =
                on_disk(control, move |state| locate(state, number)).await?
            else {
                break;
            };
            waiting.remove(numbers.start..u64::MAX);
            if repair(control, &members, segment, &numbers).await? {
                repaired += 1;
                if repaired == SEGMENTS_PER_ROUND {
                    return Ok(Next::After(Duration::ZERO));
                }
            } else {
                control.state().set_audit_records_unavailable(numbers.clone());
                unavailable.insert(numbers);
            }
        }
        let Some((oldest, newest)) = unavailable.first().zip(unavailable.last()) else {
            return Ok(Next::After(Duration::ZERO));
        };
        let (count, first, last) = (count(&unavailable), oldest.start, newest.end - 1);
        let text =
            format!("no reachable member has {count} of the audit records from {first} to {last}");
        Err(Failure::new(Exit::Unavailable, text))
    }
}

/// The segment with this record, and its records that have not expired; `None` if this one has.
fn locate(
    state: &StateStore,
    number: u64,
) -> Result<Option<(SealedSegment, Range<u64>)>, StorageError> {
    state.read(|view| {
        let chain = view.audit_chain();
        let segment =
            (number >= chain.head.first).then(|| chain.sealed_segment(number)).transpose()?;
        Ok(segment.map(|segment| (segment, chain.kept_numbers(&segment))))
    })
}

async fn repair(
    control: &Control,
    members: &[(u64, RangeSet<u64>)],
    segment: SealedSegment,
    numbers: &Range<u64>,
) -> Result<bool, Failure> {
    if on_disk(control, move |state| state.recheck_segment(&segment)).await? {
        return Ok(true);
    }
    for (member, _) in members.iter().filter(|(_, held)| held.gaps(numbers).next().is_none()) {
        let Some(packed) = fetch(control, *member, numbers.clone()).await else { continue };
        let store = move |state: &StateStore| match state.repair_segment(&segment, &packed) {
            Err(StorageError::Corrupt { detail, .. }) => Ok(Err(detail)),
            result => result.map(Ok),
        };
        match on_disk(control, store).await? {
            Ok(()) => return Ok(true),
            Err(detail) => tracing::warn!(member, detail, "audit.segment_refused"),
        }
    }
    Ok(false)
}

async fn on_disk<T: Send + 'static>(
    control: &Control,
    work: impl FnOnce(&StateStore) -> Result<T, StorageError> + Send + 'static,
) -> Result<T, Failure> {
    let state = control.state().clone();
    control
        .blocking(move || work(&state).context(Exit::Fault, "cannot repair the audit chain"))
        .await
}

fn count(records: &RangeSet<u64>) -> u64 {
    records.iter().map(|numbers| numbers.end - numbers.start).sum()
}
