//! What the clocks of the voters say together.

use std::time::Duration;

use conclave_domain::types::time::Timestamp;

/// Certificates become valid a day before they are issued. Half of that is left for the clocks of clients.
const DISAGREEMENT_MAX: Duration = Duration::from_hours(12);
/// A smaller difference between two clocks may be no more than the delay of a message.
pub(super) const NOISE: Duration = Duration::from_secs(1);

/// The clocks of a majority. Each is given as the time that it showed when this process started, had it never
/// jumped. A reading therefore stays true when this node's clock jumps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Reading {
    /// The median of the clocks; of two in the middle, the later one.
    pub(super) median: Timestamp,
    /// The latest time that a majority has reached; `None` if no majority is near the median.
    pub(super) reached: Option<Timestamp>,
}

impl Reading {
    /// `None` unless the clocks are a majority of `voters`.
    pub(super) fn of(clocks: &mut [Timestamp], voters: usize) -> Option<Self> {
        let majority = voters / 2 + 1;
        clocks.sort_unstable();
        let reached = clocks[clocks.len().checked_sub(majority)?];
        let median = clocks[clocks.len() / 2];
        let is_near = |clock: &&Timestamp| distance(**clock, median) <= DISAGREEMENT_MAX;
        let is_agreed = clocks.iter().filter(is_near).count() >= majority;
        Some(Self { median, reached: is_agreed.then_some(reached) })
    }

    /// As [`Self::of`], if `unknown` further voters have responded, but run a version that does not tell its time. During
    /// an upgrade, a majority that Raft accepts must be enough to renew certificates.
    pub(super) fn of_known(
        mut clocks: Vec<Timestamp>,
        unknown: usize,
        voters: usize,
        own: Timestamp,
    ) -> Option<Self> {
        if clocks.len() <= voters / 2 && clocks.len() + unknown > voters / 2 {
            clocks.extend(clocks.is_empty().then_some(own));
            let known = clocks.len();
            return Self::of(&mut clocks, known);
        }
        Self::of(&mut clocks, voters)
    }

    /// Whether further clocks could not change it.
    pub(super) fn is_settled(clocks: &[Timestamp], voters: usize) -> bool {
        let span = clocks.iter().max().zip(clocks.iter().min());
        clocks.len() > voters / 2 && span.is_some_and(|(max, min)| max.since(*min) < NOISE)
    }

    pub(super) fn map(self, change: impl Fn(Timestamp) -> Timestamp) -> Self {
        Self { median: change(self.median), reached: self.reached.map(change) }
    }

    /// One or two times, each in milliseconds (i64, big-endian).
    pub(super) fn encode(self) -> Vec<u8> {
        let times = [Some(self.median), self.reached].into_iter().flatten();
        times.flat_map(|time| time.0.to_be_bytes()).collect()
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut times = bytes.as_chunks().0.iter().map(|time| Timestamp(i64::from_be_bytes(*time)));
        Some(Self { median: times.next()?, reached: times.next() })
    }
}

pub(super) fn distance(one: Timestamp, other: Timestamp) -> Duration {
    one.since(other).max(other.since(one))
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3_600_000;

    fn hours(clocks: &[i64], voters: usize) -> Option<(i64, Option<i64>)> {
        let mut clocks: Vec<_> = clocks.iter().map(|hours| Timestamp(hours * HOUR)).collect();
        let reading = Reading::of(&mut clocks, voters)?;
        assert_eq!(Reading::decode(&reading.encode()), Some(reading));
        Some((reading.median.0 / HOUR, reading.reached.map(|time| time.0 / HOUR)))
    }

    #[test]
    fn minority_of_wrong_clocks_changes_nothing() {
        assert_eq!(hours(&[9000, 0, 0], 3), Some((0, Some(0))));
        assert_eq!(hours(&[-9000, 0, 0], 3), Some((0, Some(0))));
        assert_eq!(hours(&[9000, 9000, 0, 0, 0], 5), Some((0, Some(0))));
    }

    #[test]
    fn voters_of_an_older_version_complete_a_majority_but_do_not_outvote_it() {
        let reached = |clocks: &[i64], unknown, voters| {
            let clocks = clocks.iter().map(|hours| Timestamp(hours * HOUR)).collect();
            Some(Reading::of_known(clocks, unknown, voters, Timestamp(7 * HOUR))?.reached?.0 / HOUR)
        };
        assert_eq!(reached(&[5], 1, 3), Some(5));
        assert_eq!(reached(&[], 2, 3), Some(7));
        assert_eq!(reached(&[5], 1, 5), None);
        assert_eq!(reached(&[5, 9000], 1, 3), None);
        assert_eq!(reached(&[5, 9000], 1, 5), None);
    }

    #[test]
    fn time_is_confirmed_only_if_a_majority_of_all_voters_agrees() {
        assert_eq!(hours(&[0], 1), Some((0, Some(0))));
        assert_eq!(hours(&[0], 3), None);
        assert_eq!(hours(&[], 0), None);
        assert_eq!(hours(&[0, 9000], 3), Some((9000, None)));
        assert_eq!(hours(&[0, 9000, 9000], 5), Some((9000, None)));
        assert_eq!(hours(&[0, 11], 3), Some((11, Some(0))));
    }
}
