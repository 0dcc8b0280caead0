//! Computes earlier states of an account by taking later deltas back. The cost grows with the changes since then,
//! not with the state.
#![expect(clippy::missing_errors_doc, reason = "the variants of `PastError` describe the failures")]

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::time::Duration;

use conclave_domain::access::Access;
use conclave_domain::journal::RowChange;
use conclave_domain::journal::rows::subject;
use conclave_domain::model::effect::{Effect, RowKey};
use conclave_domain::model::event::Event;
use conclave_domain::model::journal::Retention;
use conclave_domain::model::records::Version;
use conclave_domain::state::State;
use conclave_domain::types::budget::{Budget, Exhausted};
use conclave_domain::types::id::{AccountName, Id, ResourceId, ResourceKind};
use conclave_domain::types::time::{LogIndex, Timestamp};
use conclave_storage::{StorageError, View};

/// Most rows, and most variables, that a comparison holds in memory.
pub const DIFFERENCES_MAX: usize = 250_000;
/// How far the times of entries may be out of order, since they come from the clocks of different members.
const CLOCK_SKEW_MAX: Duration = Duration::from_hours(1);

/// A point in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Moment {
    /// The state after this entry.
    Index(LogIndex),
    /// The state before the first change that is later than this time.
    Time(Timestamp),
}

/// Why the past cannot be computed.
#[derive(Debug)]
pub enum PastError {
    /// The moment is later than the view.
    Future(Moment),
    /// The deltas do not reach back to the moment.
    Expired {
        /// The oldest valid index.
        oldest: LogIndex,
        /// The oldest valid time.
        since: Timestamp,
    },
    /// There are more than [`DIFFERENCES_MAX`] differences.
    TooLarge,
    /// The budget is used up.
    Exhausted,
    /// The journal cannot be read.
    Storage(StorageError),
}

impl From<Exhausted> for PastError {
    fn from(_: Exhausted) -> Self {
        Self::Exhausted
    }
}

impl From<StorageError> for PastError {
    fn from(error: StorageError) -> Self {
        Self::Storage(error)
    }
}

/// The versions that were added to a variable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Versions {
    /// How many were added.
    pub count: usize,
    /// The last one.
    pub latest: Version,
}

/// The past of one account, as far as one view has it. Pass its methods only indexes from [`Past::resolve`].
pub struct Past<'a> {
    view: &'a View<'a>,
    retention: &'a Retention,
    account: &'a AccountName,
    budget: Budget<'a>,
}

impl<'a> Past<'a> {
    /// `retention` is that of the view's state.
    pub fn new(
        view: &'a View<'a>,
        retention: &'a Retention,
        account: &'a AccountName,
        budget: Budget<'a>,
    ) -> Self {
        Self { view, retention, account, budget }
    }

    /// The index of a moment, if its state can be computed.
    pub fn resolve(&self, moment: Moment, now: Timestamp) -> Result<LogIndex, PastError> {
        let Retention { deltas_after: oldest, deltas_since: since, .. } = *self.retention;
        match moment {
            Moment::Index(index) if index > self.view.applied => Err(PastError::Future(moment)),
            Moment::Time(time) if time > now => Err(PastError::Future(moment)),
            Moment::Index(index) if index >= oldest => Ok(index),
            Moment::Time(time) if time >= since => self.index_at(time),
            Moment::Index(_) | Moment::Time(_) => Err(PastError::Expired { oldest, since }),
        }
    }

    /// The roles that had a privilege on a resource of the account; none if it did not exist.
    pub fn access(
        &self,
        at: LogIndex,
        privilege: &str,
        resource: &ResourceId,
    ) -> Result<Access, PastError> {
        Ok(Access::of(&self.state_for(at, resource)?, privilege, resource))
    }

    /// A state in which the access to one resource is as it was.
    pub(crate) fn state_for(
        &self,
        at: LogIndex,
        resource: &ResourceId,
    ) -> Result<State, PastError> {
        let mut state = self.view.state.clone();
        self.rewind(at, self.view.applied, Some(resource), |change| {
            match change.before {
                Some(row) => state.put(&row),
                None => state.apply(&Effect::Delete(change.key)),
            }
            Ok(())
        })?;
        Ok(state)
    }

    /// The significant net changes at or below a prefix, and on the folders above it, sorted by key.
    pub fn changes(
        &self,
        from: LogIndex,
        to: LogIndex,
        prefix: &str,
    ) -> Result<Vec<RowChange>, PastError> {
        let mut net = BTreeMap::<RowKey, _>::new();
        self.rewind(from, to, None, |change| {
            if change.rows().filter_map(subject).all(|id| self.covers(prefix, id)) {
                let after = net.remove(&change.key).map_or(change.after, |(_, after)| after);
                if change.before != after {
                    net.insert(change.key, (change.before, after));
                }
            }
            check_size(net.len())
        })?;
        let changes =
            net.into_iter().map(|(key, (before, after))| RowChange { key, before, after });
        Ok(changes.filter(RowChange::is_significant).collect())
    }

    /// The variables at or below a prefix that got new versions after [`Past::versions_after`].
    pub fn versions(
        &self,
        from: LogIndex,
        to: LogIndex,
        prefix: &str,
    ) -> Result<BTreeMap<ResourceId, Versions>, PastError> {
        let mut variables = BTreeMap::<ResourceId, Versions>::new();
        self.view.journal().history(self.within_account(self.versions_after(from)), |entry| {
            if entry.index > to.0 {
                return Ok(ControlFlow::Break(()));
            }
            for event in entry.events {
                if let Event::SecretVersionAdded { resource, version, .. }
                | Event::SecretRotated { resource, version, .. } = event
                    && self.covers(prefix, &resource)
                {
                    let count = variables.get(&resource).map_or(0, |known| known.count) + 1;
                    variables.insert(resource, Versions { count, latest: version });
                }
            }
            Ok(self.continue_if(variables.len() <= DIFFERENCES_MAX))
        })?;
        self.budget.check()?;
        check_size(variables.len()).map(|()| variables)
    }

    /// Later than `from` if the history, which has the versions, expired before the deltas did.
    pub fn versions_after(&self, from: LogIndex) -> LogIndex {
        from.max(self.retention.history_after)
    }

    /// The deltas determine the policy at a time. Between two deltas, a binary search of the history then separates
    /// the earlier writes of values from the later ones.
    fn index_at(&self, time: Timestamp) -> Result<LogIndex, PastError> {
        let (journal, oldest) = (self.view.journal(), self.retention.deltas_after);
        let (mut low, mut high) = (oldest.0, self.view.applied.0);
        journal.summaries(oldest, self.view.applied, |summary| {
            if summary.at > time {
                (low, high) = (oldest.0, summary.index.0 - 1);
            } else {
                low = low.max(summary.index.0);
            }
            Ok(self.continue_if(summary.at > time.before(CLOCK_SKEW_MAX)))
        })?;
        self.budget.check()?;
        while low < high {
            let middle = low.midpoint(high);
            let next = journal.next_in_history(LogIndex(middle))?;
            let earlier = next.filter(|(index, at)| index.0 <= high && *at <= time);
            (low, high) = earlier.map_or((low, middle), |(index, _)| (index.0, high));
        }
        Ok(LogIndex(low))
    }

    /// Visits the changes in `from < index <= to`, newest first.
    fn rewind(
        &self,
        from: LogIndex,
        to: LogIndex,
        access_to: Option<&ResourceId>,
        mut visit: impl FnMut(RowChange) -> Result<(), PastError>,
    ) -> Result<(), PastError> {
        let mut result = Ok(());
        self.view.journal().deltas(
            self.within_account(from).min(to),
            to,
            access_to,
            |_, delta| {
                result = delta.changes.into_iter().try_for_each(&mut visit);
                Ok(self.continue_if(result.is_ok()))
            },
        )?;
        self.budget.check()?;
        result
    }

    /// Skips an earlier account of the same name, so that this one appears empty before its creation.
    pub(crate) fn within_account(&self, index: LogIndex) -> LogIndex {
        self.retention
            .deleted_accounts
            .get(self.account)
            .map_or(index, |deleted| index.max(*deleted))
    }

    fn covers(&self, prefix: &str, id: &Id) -> bool {
        let is_within = |path: &str, outer: &str| {
            path.strip_prefix(outer)
                .is_some_and(|rest| outer.is_empty() || rest.is_empty() || rest.starts_with('/'))
        };
        id.account() == self.account
            && (is_within(id.identifier(), prefix)
                || id.kind() == ResourceKind::Folder && is_within(prefix, id.path()))
    }

    /// Also ends a scan when the budget is exhausted, so check the budget again after the scan.
    fn continue_if(&self, condition: bool) -> ControlFlow<()> {
        if condition && self.budget.check().is_ok() {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(())
        }
    }
}

fn check_size(differences: usize) -> Result<(), PastError> {
    if differences > DIFFERENCES_MAX { Err(PastError::TooLarge) } else { Ok(()) }
}
