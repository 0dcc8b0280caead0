//! Finds the audit records that may match a query, and skips the others by means of the index.

use std::collections::BTreeSet;
use std::ops::{ControlFlow, Range};

use conclave_domain::model::audit::AuditRecord;

use super::chain::AuditChain;
use super::index::{IdField, Term};
use super::page::{Page, missing};
use crate::engine::EngineSnapshot;
use crate::error::StorageError;
use crate::keys::Table;
use crate::keys::audit::{SegmentRow, decode_row};

/// A search stops after this many reads of a page, of a segment's index or of a list of segments.
const READS_MAX: usize = 4096;
/// The number of records that are read from blocks at a time.
const TAIL_WINDOW: u64 = 1024;
/// The number of records whose segments are listed at a time.
const SEGMENT_WINDOW: u64 = 1 << 20;

/// The order in which a search visits records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Order {
    /// By ascending number.
    OldestFirst,
    /// By descending number.
    NewestFirst,
}

/// The conditions of a search that the index can evaluate. Times are in the format of the records.
#[derive(Debug, Clone, Default)]
pub struct AuditQuery<'a> {
    /// At this time or later.
    pub since: Option<&'a str>,
    /// Before this time.
    pub until: Option<&'a str>,
    /// IDs that must all occur, each in one of its fields.
    pub ids: Vec<(&'a [IdField], &'a str)>,
}

/// How far a search got.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SearchProgress {
    /// The numbers that have not been searched. It is empty if the search is complete.
    pub remaining: Range<u64>,
    /// The earliest time in the last segment that was searched to its end.
    pub segment_time: Option<String>,
}

impl AuditChain<'_> {
    /// Visits the records among `numbers` that match the query, and the gap records that may hide such records. It also
    /// visits some others, so the caller must check each one. Stops when `visit` breaks or after a bounded amount of
    /// work.
    pub fn search(
        &self,
        query: &AuditQuery<'_>,
        numbers: Range<u64>,
        order: Order,
        mut visit: impl FnMut(u64, AuditRecord) -> ControlFlow<()>,
    ) -> Result<SearchProgress, StorageError> {
        let remaining = numbers.start.max(self.head.first)..numbers.end.min(self.head.last + 1);
        let mut search = Search {
            chain: self,
            sealed_end: self.sealed_end()?,
            query,
            terms: query.ids.iter().map(|(fields, id)| Term::of_search(fields, id)).collect(),
            order,
            visit: &mut visit,
            progress: SearchProgress { remaining, segment_time: None },
            reads: 0,
            is_satisfied: false,
        };
        search.run()?;
        Ok(search.progress)
    }
}

struct Search<'a> {
    chain: &'a AuditChain<'a>,
    sealed_end: u64,
    query: &'a AuditQuery<'a>,
    /// A record must contain one term of each set.
    terms: Vec<BTreeSet<Term>>,
    order: Order,
    visit: &'a mut dyn FnMut(u64, AuditRecord) -> ControlFlow<()>,
    progress: SearchProgress,
    reads: usize,
    is_satisfied: bool,
}

impl Search<'_> {
    fn run(&mut self) -> Result<(), StorageError> {
        let tail = self.chain.tail()?.start;
        while !self.is_over() {
            let next = self.next_number();
            if next >= tail {
                let window = self.window(TAIL_WINDOW);
                self.search_blocks(window.start.max(tail)..window.end)?;
            } else {
                self.search_segments(self.window(SEGMENT_WINDOW))?;
            }
            if !self.is_over() && self.next_number() == next {
                return Err(missing(next));
            }
        }
        Ok(())
    }

    fn search_blocks(&mut self, window: Range<u64>) -> Result<(), StorageError> {
        let records = self.chain.records(window.start, window.count(), usize::MAX)?;
        for (number, record) in self.in_order(records) {
            if self.is_over() || number != self.next_number() {
                break;
            }
            self.emit(number, record);
        }
        Ok(())
    }

    fn search_segments(&mut self, window: Range<u64>) -> Result<(), StorageError> {
        let mut segments = Vec::new();
        self.reads += 1;
        self.chain.scan(Table::AuditSegment, window.start, &mut |_, value| {
            let segment: SegmentRow = decode_row(Table::AuditSegment, value)?;
            if segment.first >= window.end {
                return Ok(ControlFlow::Break(()));
            }
            segments.push(segment);
            Ok(ControlFlow::Continue(()))
        })?;
        for segment in self.in_order(segments) {
            if self.is_over() || !(segment.first..=segment.last).contains(&self.next_number()) {
                break;
            }
            self.search_segment(segment)?;
        }
        Ok(())
    }

    fn search_segment(&mut self, segment: SegmentRow) -> Result<(), StorageError> {
        let chain = self.chain;
        if !self.is_outside_times(&segment) {
            let flow = if segment.last < self.sealed_end {
                let sealed = chain.sealed_segment_ending(segment.last)?;
                let sealed = sealed.ok_or_else(|| missing(segment.last))?;
                chain.files.read(&sealed, chain.head.first, |file| self.read(file, &segment))?
            } else {
                self.read(chain.rows, &segment)?
            };
            if flow.is_break() {
                return Ok(());
            }
        }
        self.pass(segment.first, segment.last);
        if let Some((earliest, _)) = segment.times {
            self.progress.segment_time = Some(earliest);
        }
        Ok(())
    }

    /// Whether the times alone exclude all its records, so that its file is not needed.
    fn is_outside_times(&self, segment: &SegmentRow) -> bool {
        let is_before = |(_, latest): &(String, String)| {
            self.query.since.is_some_and(|since| latest.as_str() < since)
        };
        segment.times.as_ref().is_some_and(is_before)
            || self.is_after_end(segment) && segment.gaps.is_empty()
    }

    fn is_after_end(&self, segment: &SegmentRow) -> bool {
        let times = segment.times.as_ref().zip(self.query.until);
        times.is_some_and(|((earliest, _), until)| earliest.as_str() >= until)
    }

    /// Visits the candidates of a segment, whose pages and index are in `rows`.
    fn read(
        &mut self,
        rows: &dyn EngineSnapshot,
        segment: &SegmentRow,
    ) -> Result<ControlFlow<()>, StorageError> {
        let mut candidates = self.candidates(rows, segment)?;
        candidates.retain(|number| self.progress.remaining.contains(number));
        let mut current: Option<Page> = None;
        for number in self.in_order(candidates) {
            let page = match &mut current {
                Some(page) if page.numbers.contains(&number) => page,
                other => {
                    self.reads += 1;
                    other.insert(Page::read(rows, number)?)
                }
            };
            self.emit(number, page.record(number)?);
            if self.is_over() {
                return Ok(ControlFlow::Break(()));
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    /// The numbers of the segment's records that must be visited, in ascending order.
    fn candidates(
        &mut self,
        rows: &dyn EngineSnapshot,
        segment: &SegmentRow,
    ) -> Result<Vec<u64>, StorageError> {
        let gaps = segment.gaps.iter().map(|offset| segment.first + u64::from(*offset));
        // A gap is recorded later than the records that were lost.
        if self.is_after_end(segment) {
            return Ok(gaps.collect());
        }
        let mut with_all: Option<BTreeSet<u64>> = None;
        for terms in &self.terms {
            self.reads += 1;
            let mut numbers: BTreeSet<u64> = gaps.clone().collect();
            for term in terms {
                numbers.extend(term.look_up(rows, segment)?);
            }
            numbers.retain(|number| with_all.as_ref().is_none_or(|all| all.contains(number)));
            with_all = Some(numbers);
        }
        Ok(with_all.map_or_else(|| (segment.first..=segment.last).collect(), Vec::from_iter))
    }

    fn emit(&mut self, number: u64, record: AuditRecord) {
        self.is_satisfied = (self.visit)(number, record).is_break();
        self.pass(number, number);
    }

    fn is_over(&self) -> bool {
        self.is_satisfied || self.reads >= READS_MAX || self.progress.remaining.is_empty()
    }

    fn next_number(&self) -> u64 {
        self.window(1).start
    }

    /// The next `len` numbers to search.
    fn window(&self, len: u64) -> Range<u64> {
        let Range { start, end } = self.progress.remaining;
        match self.order {
            Order::OldestFirst => start..end.min(start + len),
            Order::NewestFirst => start.max(end.saturating_sub(len))..end,
        }
    }

    /// Advances past the records from `first` to `last`.
    fn pass(&mut self, first: u64, last: u64) {
        match self.order {
            Order::OldestFirst => self.progress.remaining.start = last + 1,
            Order::NewestFirst => self.progress.remaining.end = first,
        }
    }

    fn in_order<T>(&self, mut ascending: Vec<T>) -> Vec<T> {
        if self.order == Order::NewestFirst {
            ascending.reverse();
        }
        ascending
    }
}
