//! The time by which data is deleted, and the marks that date the data.
//!
//! The timestamp of an entry or an audit record comes from the clock of one node, so it cannot decide alone when that
//! data expires. The leader therefore regularly marks how long the log and the audit chain are at a time that a majority has
//! confirmed. Data has expired once a later mark has, and its timestamp too, because all clocks may have been behind.
//!
//! The retention time cannot jump. A majority protects against one wrong clock, but not against a wrong time server or
//! on a single voter, so this time is also limited by the uptime. See `node/docs/operate/time.md`.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::types::time::{LogIndex, Timestamp};

/// Old marks are thinned out, but stay no further apart than this fraction of their age. Data is deleted that much late.
const RESOLUTION: u32 = 128;

/// The lengths of the log and of the audit chain.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    /// The last log entry.
    pub entry: LogIndex,
    /// The number of the last audit record.
    pub record: u64,
}

/// Everything up to a position was written no later than a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimeMark {
    /// The position, which was read first.
    pub position: Position,
    /// The time, which a majority confirmed afterward.
    pub at: Timestamp,
}

/// A change of the [`RetentionTime`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetentionTimeCommand {
    /// The new retention time.
    pub time: Timestamp,
    /// The new mark.
    pub mark: TimeMark,
    /// Why the time changes.
    pub cause: Cause,
}

/// Why the retention time changes. It can jump, in either direction, only if the operator has confirmed the clocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cause {
    /// The leader has been running.
    Uptime,
    /// The operator states that the skipped time has really passed, so data ages by it.
    Downtime,
    /// The clocks may have been behind until now, so data keeps its age.
    Correction {
        /// The retention time before the jump.
        from: Timestamp,
    },
}

/// A jump of the retention time that has not aged any data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Correction {
    from: Timestamp,
    to: Timestamp,
}

impl Correction {
    fn apply(self, time: Timestamp) -> Timestamp {
        time.after(self.to.since(self.from)).min(self.to.max(time))
    }

    /// A time is before the result if, once corrected, it is before `bound`.
    fn revert(self, bound: Timestamp) -> Timestamp {
        if bound <= self.to { bound.before(self.to.since(self.from)) } else { bound }
    }
}

/// The retention time of a cluster. The row exists from the feature level [`crate::model::feature_level::RETENTION_TIME`] on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetentionTime {
    /// Its value at the last change.
    pub time: Timestamp,
    /// The position of the first mark. Earlier data is also dated by its own timestamps.
    unmarked: Position,
    /// In ascending order of both position and time.
    marks: Vec<TimeMark>,
    /// The oldest first. The marks include them, but timestamps do not.
    corrections: Vec<Correction>,
}

impl RetentionTime {
    /// The row after a command.
    pub fn after(before: Option<&Self>, command: &RetentionTimeCommand) -> Self {
        let RetentionTimeCommand { time, mark, cause } = *command;
        let first = || Self {
            time: Timestamp::default(),
            unmarked: mark.position,
            marks: Vec::new(),
            corrections: Vec::new(),
        };
        let mut row = before.cloned().unwrap_or_else(first);
        if let Cause::Correction { from } = cause {
            row.correct(Correction { from: from.max(row.time), to: time });
        }
        row.time = if cause == Cause::Uptime { time.max(row.time) } else { time };
        // The operator can take back a confirmation of clocks that were ahead.
        row.corrections.retain_mut(|correction| {
            correction.to = correction.to.min(row.time);
            correction.from < correction.to
        });
        // The command of a deposed leader can arrive late.
        if row.marks.last().is_none_or(|last| last.position.entry < mark.position.entry) {
            // Marks from a period in which the clocks were ahead say nothing that this one does not.
            row.marks.retain(|earlier| earlier.at < mark.at);
            row.marks.push(mark);
            row.thin_out();
        }
        row
    }

    fn correct(&mut self, correction: Correction) {
        if correction.from < correction.to {
            self.corrections.push(correction);
            for mark in &mut self.marks {
                mark.at = correction.apply(mark.at);
            }
        }
    }

    /// The time from which the age of something with this timestamp is counted.
    pub fn corrected(&self, timestamp: Timestamp) -> Timestamp {
        self.corrections.iter().fold(timestamp, |time, correction| correction.apply(time))
    }

    /// Ages are measured by the retention time, so that a jump of the clocks cannot remove marks.
    fn thin_out(&mut self) {
        let mut kept: Vec<TimeMark> = Vec::with_capacity(self.marks.len());
        for mark in &self.marks {
            if let [.., before, _] = kept[..]
                && mark.at.since(before.at) * RESOLUTION <= self.time.since(mark.at)
            {
                kept.pop();
            }
            kept.push(*mark);
        }
        self.marks = kept;
    }

    /// The time of a log entry with this timestamp. If the timestamp is too early to be true, it is the time of the mark
    /// that precedes the entry.
    pub fn earliest_time_of(&self, entry: LogIndex, timestamp: Timestamp) -> Timestamp {
        let timestamp = self.corrected(timestamp);
        self.mark_before(entry).map_or(timestamp, |at| timestamp.max(at))
    }

    /// A time that had been reached before a log entry was written.
    pub fn mark_before(&self, entry: LogIndex) -> Option<Timestamp> {
        let earlier = self.marks.partition_point(|mark| mark.position.entry < entry);
        self.marks[..earlier].last().map(|mark| mark.at.min(self.time))
    }
}

/// Decides which data was written before a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Cutoff {
    /// In the terms of timestamps.
    at: Timestamp,
    /// A later timestamp is wrong.
    clocks: Timestamp,
    /// A mark says that all data up to here is older.
    marked: Position,
    /// Up to here, a timestamp is enough.
    unmarked: Position,
}

impl Cutoff {
    /// The cutoff for data that is kept for `period`, at the retention time `now` and the majority's time `clocks`.
    pub fn new(
        row: Option<&RetentionTime>,
        now: Timestamp,
        clocks: Timestamp,
        period: Duration,
    ) -> Self {
        let at = now.before(period);
        let everything = Position { entry: LogIndex(u64::MAX), record: u64::MAX };
        let newest = row.and_then(|row| row.marks.iter().rfind(|mark| mark.at < at));
        let corrections = row.into_iter().flat_map(|row| &row.corrections);
        Self {
            at: corrections.rfold(at, |bound, correction| correction.revert(bound)),
            clocks,
            marked: newest.map_or_default(|mark| mark.position),
            unmarked: row.map_or(everything, |row| row.unmarked),
        }
    }

    /// Whether a log entry, or something that was made from it, has expired.
    pub fn covers_entry(&self, entry: LogIndex, timestamp: Timestamp) -> bool {
        self.covers(entry <= self.marked.entry, entry <= self.unmarked.entry, Some(timestamp))
    }

    /// Whether an audit record has expired. One without a timestamp expires with the records around it.
    pub fn covers_record(&self, number: u64, timestamp: Option<Timestamp>) -> bool {
        self.covers(number <= self.marked.record, number <= self.unmarked.record, timestamp)
    }

    fn covers(&self, is_marked: bool, precedes_marks: bool, timestamp: Option<Timestamp>) -> bool {
        match timestamp {
            Some(at) if at > self.clocks => is_marked,
            Some(at) if at >= self.at => false,
            _ => is_marked || precedes_marks,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_hours(1);

    fn hour(number: u64) -> Timestamp {
        Timestamp(0).after(Duration::from_hours(number))
    }

    /// Each step is the retention time, and the entry and the time of the mark.
    fn row_after(steps: impl IntoIterator<Item = (u64, u64, u64)>) -> RetentionTime {
        let row = steps.into_iter().fold(None, |row, (time, entry, at)| {
            let position = Position { entry: LogIndex(entry), record: entry };
            let mark = TimeMark { position, at: hour(at) };
            let command = RetentionTimeCommand { time: hour(time), mark, cause: Cause::Uptime };
            Some(RetentionTime::after(row.as_ref(), &command))
        });
        row.unwrap()
    }

    #[test]
    fn wrong_timestamp_neither_hastens_nor_delays_a_deletion() {
        let row = row_after([(100, 10, 100), (101, 20, 101), (102, 30, 102)]);
        let cutoff = Cutoff::new(Some(&row), hour(103), hour(103), HOUR);
        for timestamp in [hour(0), hour(9000)] {
            assert!(cutoff.covers_entry(LogIndex(20), timestamp));
            assert!(cutoff.covers_record(20, Some(timestamp)));
            assert!(!cutoff.covers_entry(LogIndex(21), timestamp));
            assert!(!cutoff.covers_record(21, Some(timestamp)));
        }
        assert_eq!(row.earliest_time_of(LogIndex(21), hour(0)), hour(101));
        assert_eq!(row.earliest_time_of(LogIndex(10), hour(0)), hour(0));
    }

    #[test]
    fn mark_from_slow_clocks_does_not_age_data_with_a_true_timestamp() {
        let row = row_after([(1, 10, 1)]);
        for now in [hour(3), hour(9000)] {
            let cutoff = Cutoff::new(Some(&row), now, hour(9000), HOUR);
            assert!(!cutoff.covers_entry(LogIndex(10), hour(9000)));
            assert!(!cutoff.covers_record(10, Some(hour(9000))));
        }
    }

    #[test]
    fn jump_ages_data_only_if_the_operator_states_a_downtime() {
        let before = row_after([(100, 10, 100), (105, 20, 105), (110, 30, 9010)]);
        let expired = |cause, now| {
            let position = Position { entry: LogIndex(40), record: 40 };
            let mark = TimeMark { position, at: hour(9010) };
            let command = RetentionTimeCommand { time: hour(9010), mark, cause };
            let row = RetentionTime::after(Some(&before), &command);
            let cutoff = Cutoff::new(Some(&row), hour(now), hour(now), 20 * HOUR);
            let entries = [(10, 100), (20, 105), (30, 9010)];
            entries.map(|(entry, at)| cutoff.covers_entry(LogIndex(entry), hour(at)))
        };
        let correction = Cause::Correction { from: hour(110) };
        assert_eq!(expired(Cause::Downtime, 9010), [true, true, false]);
        assert_eq!(expired(correction, 9020), [false, false, false]);
        assert_eq!(expired(correction, 9021), [true, false, false]);
        assert_eq!(expired(correction, 9026), [true, true, false]);
        assert_eq!(expired(correction, 9031), [true, true, true]);
    }

    #[test]
    fn correction_keeps_the_age_of_data_from_before_the_first_mark() {
        let before = row_after([(100, 10, 100)]);
        let corrected = |from, to| {
            let mark =
                TimeMark { position: Position { entry: LogIndex(20), record: 20 }, at: hour(to) };
            let cause = Cause::Correction { from: hour(from) };
            RetentionTime::after(
                Some(&before),
                &RetentionTimeCommand { time: hour(to), mark, cause },
            )
        };
        for (row, now) in [(corrected(101, 101), 101), (corrected(101, 9001), 9001)] {
            let cutoff = Cutoff::new(Some(&row), hour(now), hour(now), 20 * HOUR);
            assert!(cutoff.covers_entry(LogIndex(5), hour(80)));
            assert!(!cutoff.covers_entry(LogIndex(5), hour(81)));
            assert_eq!(row.earliest_time_of(LogIndex(5), hour(81)), hour(now - 20));
            assert_eq!(row.corrected(hour(now + 1)), hour(now + 1));
        }
        let mark = TimeMark { position: Position::default(), at: hour(102) };
        let back = RetentionTimeCommand { time: hour(102), mark, cause: Cause::Downtime };
        let row = RetentionTime::after(Some(&corrected(101, 9001)), &back);
        assert_eq!([80, 103].map(|at| row.corrected(hour(at))), [hour(81), hour(103)]);
    }

    #[test]
    fn data_from_before_the_first_mark_expires_by_its_timestamp() {
        for row in [None, Some(row_after([(100, 10, 100)]))] {
            let cutoff = Cutoff::new(row.as_ref(), hour(100), hour(100), HOUR);
            assert!(cutoff.covers_entry(LogIndex(10), hour(98)));
            assert!(!cutoff.covers_entry(LogIndex(10), hour(99)));
            assert!(cutoff.covers_record(10, None));
        }
    }

    #[test]
    fn marks_from_the_future_are_replaced_and_late_commands_change_nothing() {
        let row = row_after([(100, 10, 100), (101, 20, 9000), (102, 30, 102)]);
        assert_eq!(row, row_after([(100, 10, 100), (102, 30, 102)]));
        assert_eq!(row, row_after([(100, 10, 100), (102, 30, 102), (101, 20, 101)]));
    }

    #[test]
    fn two_years_need_few_marks_and_delay_a_deletion_by_less_than_one_percent() {
        const END: u64 = 2 * 365 * 24;
        let row = row_after((0..=END).step_by(4).map(|at| (at, at, at)));
        assert!(row.marks.len() < 900, "{}", row.marks.len());
        for period in (0..END).step_by(97) {
            let cutoff =
                Cutoff::new(Some(&row), hour(END), hour(END), Duration::from_hours(period));
            let age = END - cutoff.marked.entry.0;
            assert!(age > period && age <= period + period / 100 + 4, "{period}: {age}");
        }
    }
}
