//! Decides which entries of the journal a caller may see and undo, and scans them.

use std::collections::HashMap;
use std::ops::ControlFlow;
use std::time::Duration;

use conclave_api_core::credentials::access_token::VerifiedToken;
use conclave_api_core::error::ApiError;
use conclave_api_core::journal_index::JournalIndex;
use conclave_api_core::ports::View;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::wire::time;
use conclave_domain::access::rbac::{self, Subject};
use conclave_domain::journal::undo::{self, Plan};
use conclave_domain::journal::{Archive, Authority, Summary};
use conclave_domain::model::journal::Retention;
use conclave_domain::model::outcome::{Rejection, reason};
use conclave_domain::state::State;
use conclave_domain::types::budget::Budget;
use conclave_domain::types::id::{AccountName, Id};
use conclave_domain::types::time::{LogIndex, Timestamp};
use conclave_storage::Journal;

use crate::routes::journal::{require_journal, unreadable};

/// A page ends once this many summaries and rows have been read, however few of them it lists.
pub(super) const PAGE_WORK_MAX: usize = 20_000;
pub(super) const PAGE_ITEMS_MAX: u32 = 1000;

/// The account in the path. A role of another account must have a privilege in it.
pub(super) fn requested_account(call: &mut RequestContext) -> Result<AccountName, ApiError> {
    let account = call.account()?.clone();
    let is_admitted = call.with_view(|view, caller| {
        let visible =
            || rbac::visible_resources(view.state, caller.as_subject(), Some(&account), None);
        Ok(caller.account == account || visible().next().is_some())
    })?;
    if is_admitted { Ok(account) } else { Err(ApiError::FORBIDDEN) }
}

pub(super) fn parse_index(name: &str, text: &str) -> Result<LogIndex, ApiError> {
    text.parse().map(LogIndex).map_err(|_no_number| {
        ApiError::InvalidArgument(format!("'{name}' must be a log index, got {text:?}"))
    })
}

/// The entry in the path.
pub(super) fn requested_entry(call: &RequestContext) -> Result<LogIndex, ApiError> {
    parse_index("index", call.params.name.as_deref().unwrap_or_default())
}

/// The entries that a scan looks for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Wanted {
    Visible,
    Undoable,
    /// The undoable ones that have removed something.
    Removals,
}

/// A caller and the journal at one moment.
pub(super) struct Viewer<'a> {
    pub(super) view: &'a View<'a>,
    pub(super) state: &'a State,
    pub(super) journal: Journal<'a>,
    pub(super) retention: &'a Retention,
    pub(super) subject: Subject<'a>,
    pub(super) account: &'a AccountName,
    pub(super) now: Timestamp,
    pub(super) is_auditor: bool,
}

impl<'a> Viewer<'a> {
    pub(super) fn new(
        view: &'a View<'_>,
        caller: &'a VerifiedToken,
        account: &'a AccountName,
        now: Timestamp,
    ) -> Result<Self, ApiError> {
        let (state, subject) = (view.state, caller.as_subject());
        let is_auditor = caller.account == *account
            && rbac::is_allowed(state, subject, "read", &rbac::audit_resource(account));
        Ok(Self {
            view,
            state,
            journal: view.journal(),
            retention: require_journal(state)?,
            subject,
            account,
            now,
            is_auditor,
        })
    }

    /// Plans the undo of an entry of this account.
    pub(super) fn plan(&self, entry: LogIndex) -> Result<Result<Plan, Rejection>, ApiError> {
        let (state, summary) = (self.state, self.journal.summary(entry).map_err(unreadable)?);
        match undo::check_actor(state, entry, summary, self.subject, self.now) {
            Ok(summary) if summary.account == *self.account => {
                undo::plan(state, &self.journal, entry, Some(self.subject), self.now)
                    .map_err(unreadable)
            }
            Ok(_) => Ok(Err(Rejection::Invalid(reason::not_a_change(entry.0)))),
            Err(rejection) => Ok(Err(rejection)),
        }
    }

    pub(super) fn may_see(&self, summary: &Summary) -> bool {
        self.is_in_account(summary) && (self.is_auditor || self.authority(summary).governs_entry())
    }

    pub(super) fn can_undo(&self, summary: &Summary) -> bool {
        !summary.is_final(self.state, self.now)
            && self.is_in_account(summary)
            && self.authority(summary).governs_remainder()
    }

    pub(super) fn expires_at(&self, summary: &Summary) -> Option<String> {
        let end = summary
            .undo_period_start(self.state)
            .after(Duration::from_hours(24) * self.retention.undo_days);
        (!summary.is_final(self.state, self.now)).then(|| time::whole_seconds(end))
    }

    fn is_in_account(&self, summary: &Summary) -> bool {
        summary.account == *self.account
            && summary.is_open_to(self.state, self.subject.role)
            && !self.retention.predates(summary.index, &summary.account)
    }

    pub(super) fn authority<'s>(&'s self, summary: &'s Summary) -> Authority<'s> {
        Authority::new(self.state, summary, Some(self.subject))
    }

    /// The journal can only be read backward, so this tries longer and longer ranges from its beginning.
    pub(super) fn oldest_undoable(
        &self,
        index: &JournalIndex,
        budget: Budget<'_>,
    ) -> Result<Option<u64>, ApiError> {
        let (mut oldest, mut after, mut length) = (None, self.retention.trash_after, 1_u64);
        while oldest.is_none() && after < self.view.applied {
            let through = LogIndex(after.0.saturating_add(length));
            self.scan::<()>(index, Wanted::Undoable, (after, through), budget, |summary| {
                if self.can_undo(summary) {
                    oldest = Some(summary.index.0);
                }
                Ok(None)
            })?;
            (after, length) = (through, length.saturating_mul(2));
        }
        Ok(oldest)
    }

    /// Visits the summaries in `after < index <= through` that may be wanted, newest first, until `visit` returns a value.
    pub(super) fn scan<T>(
        &self,
        index: &JournalIndex,
        wanted: Wanted,
        range: (LogIndex, LogIndex),
        budget: Budget<'_>,
        mut visit: impl FnMut(&Summary) -> Result<Option<T>, ApiError>,
    ) -> Result<Option<T>, ApiError> {
        let (state, subject) = (self.state, self.subject);
        if !rbac::sees_anything(state, subject) {
            return Ok(None);
        }
        let (mut result, mut known) = (Ok(None), HashMap::new());
        let is_wanted = |id: &Id, removes: bool| {
            let governs = || {
                rbac::is_allowed(state, subject, "update", id) || rbac::holds(state, subject, id)
            };
            (wanted == Wanted::Visible && self.is_auditor && id.account() == self.account)
                || ((removes || wanted != Wanted::Removals)
                    && *known.entry(id.clone()).or_insert_with(governs))
        };
        let scanned = index.scan(self.view, range, is_wanted, |summary| {
            result = budget.check().map_err(ApiError::from).and_then(|()| visit(summary));
            if matches!(result, Ok(None)) {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        });
        scanned.map_err(unreadable).and(result)
    }
}
