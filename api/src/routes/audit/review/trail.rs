//! Reads the audit trail from its oldest record on, and keeps what each role has done and which records are missing.
//!
//! Memory grows with the distinct pairs of a role and a resource, and not with the number of records.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::ControlFlow;

use conclave_api_core::audit::StoredRecord;
use conclave_api_core::audit::filter::{AuditFilter, AuditSearch as _};
use conclave_api_core::error::ApiError;
use conclave_api_core::page_cache::Cacheable;
use conclave_api_core::wire::time::parse_iso8601;
use conclave_domain::model::audit::{AuditCheckpoint, AuditRecord};
use conclave_domain::state::State;
use conclave_domain::types::budget::Budget;
use conclave_domain::types::id::{AccountName, Id, RoleId};
use conclave_domain::types::time::Timestamp;
use conclave_storage::{StorageError, View};

use super::evidence::{self, Unnamed, Usage, is_login, is_success};
use crate::routes::audit::losses::may_lose_records;
use crate::routes::audit::moves::Moves;

/// Most records that one request reads.
const SECTION_RECORDS: u64 = 50_000;
/// Stands for a time that cannot be read, and so may be any.
const UNKNOWN_TIME: Timestamp = Timestamp(i64::MAX);
/// An estimate of the memory for a role or a resource.
const ENTRY_BYTES: usize = 400;

/// Everything on which a [`Trail`] depends.
#[derive(Clone, PartialEq)]
pub(super) struct Question {
    pub(super) account: AccountName,
    /// The start of the period. Earlier records do not count as the use of a permit.
    pub(super) since: Timestamp,
    /// The number of the last record.
    pub(super) last: u64,
}

/// What a role has done. Nearly every record updates one of thousands, so few fields are behind a pointer.
#[derive(Clone, Default)]
pub(super) struct Activity {
    /// Earlier records belong to another role of the same name.
    created_at: Timestamp,
    pub(super) last_login: Option<Timestamp>,
    pub(super) last_request: Option<Timestamp>,
    pub(super) invited_at: Option<Timestamp>,
    /// The time and the groups of the last login, by the identifier of the authenticator's webservice.
    mapped: BTreeMap<String, (Timestamp, Vec<String>)>,
    /// Whether any of its requests has succeeded in the period.
    pub(super) is_active: bool,
    pub(super) unnamed: Unnamed,
    /// Positions in [`Trail::usages`]. Repetitions are removed whenever the list is full.
    usages: Vec<usize>,
}

impl Activity {
    /// The identifiers of the groups that were last mapped.
    pub(super) fn mapped_groups(&self) -> impl Iterator<Item = &str> {
        self.mapped.values().flat_map(|(_, groups)| groups).map(String::as_str)
    }

    fn add_usage(&mut self, position: usize) {
        if self.usages.len() == self.usages.capacity() {
            self.usages.sort_unstable();
            self.usages.dedup();
            self.usages.reserve(self.usages.len());
        }
        self.usages.push(position);
    }

    fn add_login(&mut self, record: &StoredRecord, at: Timestamp) {
        keep_latest(&mut self.last_login, at);
        let (webservice, groups) = match record.field("groups") {
            // A session key is exchanged at another authenticator than the one that has mapped its groups.
            Some(list) => {
                let Some((webservice, _)) = list.split_once("/groups/") else { return };
                // A name can contain a comma.
                let prefix = format!("{webservice}/groups/");
                let names = list[prefix.len()..].split(&format!(",{prefix}")).collect::<Vec<_>>();
                (
                    webservice.to_owned(),
                    names.iter().map(|name| [&prefix, *name].concat()).collect(),
                )
            }
            None if record.operation == "authenticate" && !self.mapped.is_empty() => {
                (evidence::webservice(record).unwrap_or_default(), Vec::new())
            }
            None => return,
        };
        let last = self.mapped.entry(webservice).or_default();
        if last.0 <= at {
            *last = (at, groups);
        }
    }
}

/// Members deliver their records independently, so the chain is not sorted by time.
fn keep_latest(latest: &mut Option<Timestamp>, at: Timestamp) {
    *latest = (*latest).max(Some(at));
}

/// The result of reading the records before [`Self::next`].
#[derive(Clone)]
pub(super) struct Trail {
    pub(super) question: Question,
    first: u64,
    next: u64,
    /// By the text of the role's ID.
    activities: HashMap<String, Activity>,
    usages: Vec<Usage>,
    positions: HashMap<Usage, usize>,
    /// The moves in the period.
    pub(super) moves: Moves,
    /// The latest time of a record that is known to be missing.
    missing_until: Option<Timestamp>,
    /// The nodes whose last record is a gap. It has no time, but the lost records precede the node's next one.
    open_gaps: BTreeSet<u64>,
}

impl Trail {
    pub(super) fn new(question: Question, first: u64) -> Self {
        Self {
            question,
            first,
            next: first,
            activities: HashMap::new(),
            usages: Vec::new(),
            positions: HashMap::new(),
            moves: Moves::default(),
            missing_until: None,
            open_gaps: BTreeSet::new(),
        }
    }

    pub(super) fn is_finished(&self) -> bool {
        self.next > self.question.last
    }

    /// The numbers of the records that have been read, and of all.
    pub(super) fn progress(&self) -> (u64, u64) {
        let count = (self.question.last + 1).saturating_sub(self.first);
        ((self.next - self.first).min(count), count)
    }

    /// `None` if the trail has nothing about the role that was created at this time.
    pub(super) fn activity(&self, role: &RoleId, created_at: Timestamp) -> Option<&Activity> {
        self.activities.get(&role.to_text()).filter(|one| one.created_at == created_at)
    }

    pub(super) fn usages_of<'a>(
        &'a self,
        activity: &'a Activity,
    ) -> impl Iterator<Item = &'a Usage> {
        activity.usages.iter().map(|position| &self.usages[*position])
    }

    /// The latest time of a record that may have expired or be missing.
    pub(super) fn incomplete_until(
        &self,
        view: &View<'_>,
        now: Timestamp,
    ) -> Result<Option<Timestamp>, ApiError> {
        if !self.open_gaps.is_empty() {
            return Ok(Some(now));
        }
        let expired = AuditFilter::default().retention_boundary(view.audit_chain());
        let expired = expired.map_err(|fault| ApiError::unreadable_chain(&fault))?;
        let missing_until = self.missing_until.map(|at| if at == UNKNOWN_TIME { now } else { at });
        Ok(expired.map(|at| parse_iso8601(&at).unwrap_or(now)).max(missing_until))
    }

    pub(super) fn read_section(
        &mut self,
        view: &View<'_>,
        budget: Budget<'_>,
    ) -> Result<(), ApiError> {
        let chain = view.audit_chain();
        self.next = self.next.max(chain.head.first);
        let end = (self.next + SECTION_RECORDS).min(self.question.last + 1);
        while self.next < end {
            let from = self.next;
            let read = chain.for_each(from, |number, record| {
                self.add(view.state, &record);
                self.next = number + 1;
                if self.next < end && budget.check().is_ok() {
                    ControlFlow::Continue(())
                } else {
                    ControlFlow::Break(())
                }
            });
            let read = match read {
                Err(StorageError::AuditRecordsMissing { .. }) => self.skip_segment(view),
                read => read,
            };
            read.map_err(|fault| ApiError::unreadable_chain(&fault))?;
            budget.check()?;
            if self.next == from {
                return Err(ApiError::Internal(format!("audit record {from} is missing")));
            }
        }
        Ok(())
    }

    /// Continues after the segment that this member lacks.
    fn skip_segment(&mut self, view: &View<'_>) -> Result<(), StorageError> {
        let chain = view.audit_chain();
        let segment = chain.sealed_segment(self.next)?;
        if let Some(at) = chain.latest_time(&segment)? {
            keep_latest(&mut self.missing_until, parse_iso8601(&at).unwrap_or(UNKNOWN_TIME));
        }
        self.next = segment.last + 1;
        Ok(())
    }

    fn add(&mut self, state: &State, chained: &AuditRecord) {
        let Some(record) = StoredRecord::from_text(&chained.text) else {
            match AuditCheckpoint::from_text(&chained.text) {
                Some(checkpoint) if !self.open_gaps.is_empty() => {
                    self.open_gaps.clear();
                    keep_latest(&mut self.missing_until, checkpoint.at);
                }
                Some(_) => {}
                None => drop(self.open_gaps.insert(chained.node)),
            }
            return;
        };
        let Some(at) = parse_iso8601(&record.at) else {
            self.open_gaps.insert(chained.node);
            return;
        };
        if self.open_gaps.remove(&chained.node) || may_lose_records(&record) {
            keep_latest(&mut self.missing_until, at);
        }
        let is_in_period = at >= self.question.since;
        if is_in_period {
            self.moves.add(&record, &self.question.account);
        }
        if is_success(&record) {
            self.add_success(state, &record, at);
        }
        if is_in_period
            && let Some((role, usage)) = evidence::usage(&record, &self.question.account)
        {
            self.add_usage(state, role, at, usage);
        }
    }

    fn add_success(&mut self, state: &State, record: &StoredRecord, at: Timestamp) {
        let is_in_period = at >= self.question.since;
        if (record.msgid.as_str(), record.operation.as_str()) == ("user", "invite")
            && let Some(role) = record.field("role")
            && let Some(invited) = self.activity_at(state, role, at)
        {
            keep_latest(&mut invited.invited_at, at);
        }
        let Some(role) = record.user.as_deref() else { return };
        let Some(activity) = self.activity_at(state, role, at) else { return };
        keep_latest(&mut activity.last_request, at);
        if is_login(record) {
            activity.add_login(record, at);
        }
        if is_in_period {
            activity.is_active = true;
            activity.unnamed.add(record);
        }
    }

    fn add_usage(&mut self, state: &State, role: &str, at: Timestamp, usage: Usage) {
        // Anyone can request any number of names that do not exist.
        if !usage.is_certain
            && state.resource(&usage.resource).is_none()
            && state.permissions(&usage.resource).is_empty()
        {
            return;
        }
        let known = self.positions.get(&usage).copied();
        let position = known.unwrap_or(self.usages.len());
        let Some(activity) = self.activity_at(state, role, at) else { return };
        activity.add_usage(position);
        if known.is_none() {
            self.usages.push(usage.clone());
            self.positions.insert(usage, position);
        }
    }

    /// `None` unless the account has this role, and had it at that time.
    fn activity_at(&mut self, state: &State, role: &str, at: Timestamp) -> Option<&mut Activity> {
        if !self.activities.contains_key(role) {
            let id = role.parse::<Id>().ok().filter(|id| *id.account() == self.question.account)?;
            let created_at = state.resource(&id)?.created_at;
            self.activities.insert(role.to_owned(), Activity { created_at, ..Activity::default() });
        }
        self.activities.get_mut(role).filter(|activity| activity.created_at <= at)
    }
}

impl Cacheable for Trail {
    fn records(&self) -> usize {
        usize::try_from(self.progress().0).unwrap_or(usize::MAX)
    }

    fn bytes(&self) -> usize {
        let pairs: usize = self.activities.values().map(|one| one.usages.capacity()).sum();
        (self.activities.len() + self.usages.len() + self.moves.count()) * ENTRY_BYTES
            + pairs * size_of::<usize>()
    }

    fn replaces(&self, earlier: &Self) -> bool {
        self.question == earlier.question
    }
}
