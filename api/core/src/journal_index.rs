//! Lets a scan of the journal skip the entries that do not concern its caller.
//!
//! Like a block range index, it describes spans of entries and can only rule them out. Each scan adds the spans that it
//! had to read, so a node reads an unrelated entry once, and writes cost nothing.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use conclave_domain::journal::Summary;
use conclave_domain::model::site::Promotion;
use conclave_domain::types::id::Id;
use conclave_domain::types::time::LogIndex;
use conclave_storage::StorageError;

use crate::ports::View;
use crate::timeline;

/// Only spans with the same governors are joined beyond this size.
const SPAN_ENTRIES_MAX: usize = 128;
/// Beyond this many in all spans, the oldest spans are forgotten.
const GOVERNORS_MAX: usize = 200_000;

/// The spans that a node has read. Clones share them.
#[derive(Clone, Default)]
pub struct JournalIndex(Arc<Mutex<Spans>>);

#[derive(Default)]
struct Spans {
    timeline: Option<Promotion>,
    by_end: BTreeMap<LogIndex, Arc<Span>>,
    governors: usize,
}

/// The entries in `after < index <= through`.
struct Span {
    after: LogIndex,
    through: LogIndex,
    entries: usize,
    /// See [`Summary::possible_governors`]. The value is whether one of its entries has removed something.
    governors: BTreeMap<Id, bool>,
}

impl JournalIndex {
    /// Visits summaries in `after < index <= through`, newest first. It may skip an entry unless `is_wanted` accepts one
    /// of its possible governors, given whether the entry has removed something.
    pub fn scan(
        &self,
        view: &View<'_>,
        (after, through): (LogIndex, LogIndex),
        mut is_wanted: impl FnMut(&Id, bool) -> bool,
        mut visit: impl FnMut(&Summary) -> ControlFlow<()>,
    ) -> Result<(), StorageError> {
        let (mut through, mut flow) = (through.min(view.applied), ControlFlow::Continue(()));
        while through > after && flow.is_continue() {
            let found = self.lock(view).find(through);
            through = match found {
                Ok(span) => {
                    if span.governors.iter().any(|(id, removes)| is_wanted(id, *removes)) {
                        view.journal().summaries(span.after.max(after), through, |summary| {
                            flow = visit(&summary);
                            Ok(flow)
                        })?;
                    }
                    span.after
                }
                Err(gap) => {
                    let mut span = Span {
                        after: gap.max(after),
                        through,
                        entries: 0,
                        governors: BTreeMap::new(),
                    };
                    view.journal().summaries(span.after, through, |summary| {
                        span.add(
                            1,
                            summary.possible_governors().map(|id| (id, summary.has_removals())),
                        );
                        flow = visit(&summary);
                        if flow.is_continue() && span.entries < SPAN_ENTRIES_MAX {
                            return Ok(flow);
                        }
                        span.after = LogIndex(summary.index.0 - 1);
                        Ok(ControlFlow::Break(()))
                    })?;
                    let next = span.after;
                    self.lock(view).insert(span);
                    next
                }
            };
        }
        Ok(())
    }

    fn lock(&self, view: &View<'_>) -> MutexGuard<'_, Spans> {
        let mut spans = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let timeline = timeline::promotion(view.state);
        if spans.timeline != timeline {
            *spans = Spans { timeline, ..Spans::default() };
        }
        spans
    }
}

impl Span {
    fn add(&mut self, entries: usize, governors: impl IntoIterator<Item = (Id, bool)>) {
        self.entries += entries;
        for (id, removes) in governors {
            *self.governors.entry(id).or_default() |= removes;
        }
    }
}

impl Spans {
    /// The span that contains an entry, or else the end of the one before it.
    fn find(&self, entry: LogIndex) -> Result<Arc<Span>, LogIndex> {
        let next = self.by_end.range(entry..).next().filter(|(_, span)| span.after < entry);
        let previous =
            || self.by_end.range(..entry).next_back().map_or(LogIndex(0), |(end, _)| *end);
        next.map(|(_, span)| span.clone()).ok_or_else(previous)
    }

    fn insert(&mut self, mut span: Span) {
        // Another scan may have come first.
        if !self.find(span.through).is_err_and(|gap| gap <= span.after) {
            return;
        }
        for entry in [span.after, LogIndex(span.through.0 + 1)] {
            if let Ok(other) = self.find(entry)
                && (span.entries.min(other.entries) == 0
                    || span.entries + other.entries <= SPAN_ENTRIES_MAX
                    || span.governors == other.governors)
            {
                self.by_end.remove(&other.through);
                self.governors -= other.governors.len();
                (span.after, span.through) =
                    (span.after.min(other.after), span.through.max(other.through));
                span.add(other.entries, other.governors.clone());
            }
        }
        self.governors += span.governors.len();
        self.by_end.insert(span.through, Arc::new(span));
        while self.governors > GOVERNORS_MAX
            && let Some((_, oldest)) = self.by_end.pop_first()
        {
            self.governors -= oldest.governors.len();
        }
    }
}
