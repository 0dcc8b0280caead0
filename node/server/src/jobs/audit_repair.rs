//! Fetches the audit records that this member lacks, after it has received a snapshot or found a file damaged.

use std::ops::Range;
use std::time::Duration;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_control::{Control, Job, Next, Scope, Spec};
use conclave_storage::audit::{SealedSegment, count_records};
use conclave_storage::{StateStore, StorageError};
use metrics::gauge;
use rangemap::{RangeMap, RangeSet};

use crate::cluster::audit_segments::{fetch, inventories};
use crate::process::metrics::AUDIT_MISSING;

/// After so many segments, the members are asked again what they have.
const SEGMENTS_PER_ROUND: usize = 64;
/// Longer than a restart of the member that has the records.
const UNAVAILABLE_AFTER: Duration = Duration::from_secs(20);
/// Gives the operator time to put the files back, before the collector and the archive skip their records.
const LOST_AFTER: Duration = Duration::from_hours(24);

#[derive(Default)]
pub(super) struct AuditRepair {
    /// The next round continues below this record.
    position: Option<u64>,
    /// The records for which no member has sent a valid copy.
    refused: RangeSet<u64>,
    /// The segments of which the members have only some records. They never count as lost, or retention would delete those
    /// records without an archive.
    partial: RangeSet<u64>,
    /// The records that no reachable member supplies.
    unsupplied: Shortage,
    /// Those that every member has reported as missing.
    absent: Shortage,
}

/// Records, with the uptime since which they have been in some condition.
#[derive(Default)]
struct Shortage(RangeMap<u64, Duration>);

impl Shortage {
    /// Replaces the records, and returns those that have been among them for this long.
    fn update(&mut self, records: &RangeSet<u64>, now: Duration, age: Duration) -> RangeSet<u64> {
        for gap in records.gaps(&(0..u64::MAX)) {
            self.0.remove(gap);
        }
        let new: Vec<_> = records.iter().flat_map(|numbers| self.0.gaps(numbers)).collect();
        self.0.extend(new.into_iter().map(|numbers| (numbers, now)));
        let old = self.0.iter().filter(|(_, since)| now.saturating_sub(**since) >= age);
        old.map(|(numbers, _)| numbers.clone()).collect()
    }

    fn records(&self) -> RangeSet<u64> {
        self.0.iter().map(|(numbers, _)| numbers.clone()).collect()
    }
}

impl Job for AuditRepair {
    const SPEC: Spec = Spec::new(
        "audit-repair",
        Scope::Member,
        "Keep the other members running and start those that are down, or copy the segments from a restored backup. \
         Until this member has the records, searches that need them fail on it.",
    )
    .every(Duration::from_secs(2))
    .retry(Duration::from_secs(2), Duration::from_mins(1))
    .problem("audit-records-missing");

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        if control.state().missing_audit_records().is_none() {
            on_disk(control, StateStore::survey_segments).await?;
        }
        let mut members = Vec::new();
        if !missing(control).is_empty() {
            let inventories = inventories(control, false).await;
            members.extend(inventories.iter().map(|(id, inventory)| (*id, inventory.held())));
            self.repair_some(control, &mut members).await?;
        }
        let missing = missing(control);
        gauge!(AUDIT_MISSING).set(u32::try_from(count_records(&missing)).unwrap_or(u32::MAX));
        let has_all_responses =
            members.len() + 1 >= control.state().read(|view| view.state.cluster_members().len());
        let (unavailable, lost) =
            self.classify(&missing, &members, has_all_responses, control.uptime());
        let next = match (describe(&unavailable), describe(&missing)) {
            (Some(records), _) if !self.partial.is_empty() => {
                Next::Degraded(format!("No reachable member has more than a part of {records}."))
            }
            (Some(records), _) => Next::Degraded(format!("No reachable member has {records}.")),
            (None, Some(records)) => {
                Next::Degraded(format!("A member has yet to fetch {records}."))
            }
            (None, None) => Next::Idle,
        };
        control.state().set_missing_status(unavailable, lost);
        Ok(next)
    }
}

impl AuditRepair {
    /// Begins with the newest records, which most searches need.
    async fn repair_some(
        &mut self,
        control: &Control,
        members: &mut [(u64, RangeSet<u64>)],
    ) -> Result<(), Failure> {
        let mut waiting = missing(control);
        if let Some(position) = self.position.take() {
            waiting.remove(position..u64::MAX);
        }
        for _ in 0..SEGMENTS_PER_ROUND {
            let Some(number) = waiting.last().map(|numbers| numbers.end - 1) else { break };
            let found = on_disk(control, move |state| locate(state, number)).await?;
            let Some((segment, numbers)) = found else { break };
            waiting.remove(numbers.start..u64::MAX);
            self.repair(control, members, segment, numbers).await?;
            self.position = waiting.last().map(|numbers| numbers.end);
        }
        Ok(())
    }

    async fn repair(
        &mut self,
        control: &Control,
        members: &mut [(u64, RangeSet<u64>)],
        segment: SealedSegment,
        numbers: Range<u64>,
    ) -> Result<(), Failure> {
        if on_disk(control, move |state| state.recheck_segment(&segment)).await? {
            return Ok(());
        }
        let plans = plans(members, &numbers);
        self.partial.remove(numbers.clone());
        if plans.is_empty() {
            if members.iter().any(|(_, held)| held.overlaps(&numbers)) {
                self.partial.insert(numbers);
            }
            return Ok(());
        }
        if control.raft().is_disk_full() {
            return Ok(());
        }
        let mut may_succeed = false;
        for plan in plans {
            let fetch = |member, numbers| fetch(control, member, numbers);
            let Some(packed) = fetch_all(&plan, members, fetch).await else {
                may_succeed = true;
                continue;
            };
            let store = move |state: &StateStore| match state.repair_segment(&segment, &packed) {
                Err(StorageError::Corrupt { detail, .. }) => Ok(Err(detail)),
                result => result.map(Ok),
            };
            match on_disk(control, store).await? {
                Ok(()) => {
                    let (first, last) = (numbers.start, segment.last);
                    tracing::info!(first, last, "audit.segment_fetched");
                    return Ok(());
                }
                Err(detail) => tracing::warn!(sources = ?plan, detail, "audit.segment_refused"),
            }
        }
        if !may_succeed {
            self.refused.insert(numbers);
        }
        Ok(())
    }

    /// Returns the unavailable records and the lost ones.
    fn classify(
        &mut self,
        missing: &RangeSet<u64>,
        members: &[(u64, RangeSet<u64>)],
        has_all_responses: bool,
        now: Duration,
    ) -> (RangeSet<u64>, RangeSet<u64>) {
        (self.refused, self.partial) = (&self.refused & missing, &self.partial & missing);
        let mut unsupplied = missing.clone();
        for numbers in members.iter().flat_map(|(_, held)| held.iter()) {
            unsupplied.remove(numbers.clone());
        }
        unsupplied = &unsupplied | &self.refused;
        let unavailable =
            self.unsupplied.update(&(&unsupplied | &self.partial), now, UNAVAILABLE_AFTER);
        for numbers in self.partial.iter() {
            unsupplied.remove(numbers.clone());
        }
        // A member that has since become unreachable still lacks them.
        let absent =
            if has_all_responses { unsupplied } else { &unsupplied & &self.absent.records() };
        (unavailable, self.absent.update(&absent, now, LOST_AFTER))
    }
}

/// The parts of a segment in order, each with the member that sends it.
type Plan = Vec<(u64, Range<u64>)>;

/// The ways to get these records, one for each member that may be preferred. Members can cut their segments at different
/// records, so perhaps none has them all.
fn plans(members: &[(u64, RangeSet<u64>)], numbers: &Range<u64>) -> Vec<Plan> {
    let preferring = |preferred: usize| {
        let (mut plan, mut next) = (Plan::new(), numbers.start);
        while next < numbers.end {
            let mut in_order = members[preferred..].iter().chain(&members[..preferred]);
            let (member, held) = in_order.find_map(|(id, held)| Some((*id, held.get(&next)?)))?;
            plan.push((member, next..held.end.min(numbers.end)));
            next = held.end;
        }
        Some(plan)
    };
    let mut plans = Vec::new();
    for plan in (0..members.len()).filter_map(preferring) {
        if !plans.contains(&plan) {
            plans.push(plan);
        }
    }
    plans
}

/// Moves a member that fails to the end of `members`. If its disk hangs, each segment would otherwise wait for it first.
async fn fetch_all<F: Future<Output = Option<Vec<u8>>>>(
    plan: &Plan,
    members: &mut [(u64, RangeSet<u64>)],
    fetch: impl Fn(u64, Range<u64>) -> F,
) -> Option<Vec<u8>> {
    let mut packed = Vec::new();
    for (member, numbers) in plan {
        let Some(part) = fetch(*member, numbers.clone()).await else {
            members.sort_by_key(|(id, _)| id == member);
            return None;
        };
        packed.extend(part);
    }
    Some(packed)
}

fn missing(control: &Control) -> RangeSet<u64> {
    control.state().missing_audit_records().unwrap_or_default()
}

fn describe(records: &RangeSet<u64>) -> Option<String> {
    let (first, last) = (records.first()?.start, records.last()?.end - 1);
    Some(format!("{} of the audit records from {first} to {last}", count_records(records)))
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

async fn on_disk<T: Send + 'static>(
    control: &Control,
    work: impl FnOnce(&StateStore) -> Result<T, StorageError> + Send + 'static,
) -> Result<T, Failure> {
    let state = control.state().clone();
    control
        .blocking(move || work(&state).context(Exit::Fault, "cannot repair the audit chain"))
        .await
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(start: u64, end: u64) -> RangeSet<u64> {
        RangeSet::from_iter(Some(start..end))
    }

    #[test]
    fn segment_is_assembled_from_members_that_have_cut_theirs_differently() {
        let members = [(2, set(1, 16)), (3, set(13, 40)), (4, set(1, 40))];
        let joined = vec![(2, 11..16), (3, 16..21)];
        assert_eq!(plans(&members, &(11..21)), [joined.clone(), vec![(4, 11..21)]]);
        assert_eq!(plans(&members[..2], &(11..21)), [joined]);
        assert!(plans(&members[..1], &(11..21)).is_empty());
    }

    #[tokio::test]
    async fn member_that_has_failed_is_asked_last_for_the_next_segment() {
        let mut members = [2, 3, 4].map(|id| (id, set(1, 40)));
        let fetch = |member, _| std::future::ready((member != 2).then(|| vec![1]));
        let plans_before = plans(&members, &(21..31));
        assert_eq!(fetch_all(&plans_before[0], &mut members, fetch).await, None);
        assert_eq!(fetch_all(&plans_before[1], &mut members, fetch).await, Some(vec![1]));
        assert_eq!(plans(&members, &(11..21)), [3, 4, 2].map(|id| vec![(id, 11..21)]));
    }

    #[test]
    fn segment_is_not_lost_while_a_member_has_some_of_its_records() {
        let mut job = AuditRepair { partial: set(11, 21), ..AuditRepair::default() };
        let (missing, members) = (set(11, 31), [(2, set(1, 16))]);
        job.classify(&missing, &members, true, Duration::ZERO);
        assert_eq!(job.classify(&missing, &members, true, LOST_AFTER), (missing, set(21, 31)));
    }

    #[test]
    fn records_are_lost_only_long_after_every_member_has_reported_them_missing() {
        let (mut job, mut now) = (AuditRepair::default(), Duration::ZERO);
        let mut after = |pause, held_from, has_all_responses| {
            now += pause;
            let members = [(2, set(held_from, 100))];
            let (unavailable, lost) = job.classify(&set(1, 31), &members, has_all_responses, now);
            (count_records(&unavailable), count_records(&lost))
        };
        assert_eq!(after(Duration::ZERO, 21, false), (0, 0));
        assert_eq!(after(UNAVAILABLE_AFTER, 21, false), (20, 0));
        assert_eq!(after(LOST_AFTER, 11, false), (10, 0), "a member that is down may have them");
        assert_eq!(after(LOST_AFTER, 11, true), (10, 0));
        assert_eq!(after(LOST_AFTER, 11, false), (10, 10));
        assert_eq!(after(Duration::ZERO, 1, true), (0, 0), "the operator has put them back");
    }
}
