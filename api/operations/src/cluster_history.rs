//! The last day of the cluster as one node saw it: a sample for each minute, and the elections.

use std::collections::VecDeque;

use conclave_api_types::time::whole_seconds;
use conclave_domain::types::time::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

const MINUTE_MS: i64 = 60_000;
const SAMPLES_MAX: usize = 24 * 60;
const ELECTIONS_MAX: usize = 1000;

/// Samples and elections, the oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterHistory {
    /// The node that saw them.
    pub node: String,
    /// The last one is of the present minute.
    pub samples: VecDeque<Sample>,
    /// Those that have ended with a leader.
    pub elections: VecDeque<Election>,
}

/// One minute.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Sample {
    /// When it began.
    pub at: String,
    /// The leader at its end.
    pub leader: Option<String>,
    /// Most log entries that a member was behind.
    pub lag_entries: u64,
    /// Most members that were silent at once.
    pub silent_members: u64,
    /// Requests that this node answered, without health checks.
    pub requests: u64,
    /// Those with a status from 500 on.
    pub errors: u64,
}

/// The beginning of a leadership.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Election {
    /// When this node heard of it.
    pub at: String,
    /// The new term.
    pub term: u64,
    /// Its leader.
    pub leader: String,
}

impl Sample {
    /// An empty sample for the minute of a time.
    pub fn of_minute(at: Timestamp) -> Self {
        Self { at: whole_seconds(Timestamp(at.0 - at.0.rem_euclid(MINUTE_MS))), ..Self::default() }
    }
}

impl ClusterHistory {
    /// Merges a measurement into the sample of its minute.
    pub fn add_sample(&mut self, new: Sample) {
        match self.samples.back_mut() {
            // Also after the clock was set back, so that samples stay in order.
            Some(last) if last.at >= new.at => {
                last.leader = new.leader;
                last.lag_entries = last.lag_entries.max(new.lag_entries);
                last.silent_members = last.silent_members.max(new.silent_members);
                last.requests += new.requests;
                last.errors += new.errors;
            }
            _ => self.samples.push_back(new),
        }
        if self.samples.len() > SAMPLES_MAX {
            self.samples.pop_front();
            self.elections.retain(|election| election.at >= self.samples[0].at);
        }
    }

    /// Appends an election.
    pub fn add_election(&mut self, election: Election) {
        if self.elections.len() == ELECTIONS_MAX {
            self.elections.pop_front();
        }
        self.elections.push_back(election);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn minute_has_the_largest_lag_and_the_sum_of_requests() {
        let mut history = ClusterHistory::default();
        for (at, lag_entries) in [(1_000, 7), (59_000, 2), (60_000, 1)] {
            history.add_sample(Sample {
                lag_entries,
                requests: 10,
                ..Sample::of_minute(Timestamp(at))
            });
        }
        let found: Vec<_> =
            history.samples.iter().map(|one| (&*one.at, one.lag_entries, one.requests)).collect();
        assert_eq!(found, [("1970-01-01T00:00:00Z", 7, 20), ("1970-01-01T00:01:00Z", 1, 10)]);
    }

    #[test]
    fn two_days_leave_the_samples_and_elections_of_the_second() {
        let mut history = ClusterHistory::default();
        for minute in 0..2 * 24 * 60 {
            let sample = Sample::of_minute(Timestamp(minute * MINUTE_MS));
            if minute % 60 == 30 {
                history.add_election(Election {
                    at: sample.at.clone(),
                    term: 1,
                    leader: "n1".into(),
                });
            }
            history.add_sample(sample);
        }
        assert_eq!((history.samples.len(), history.elections.len()), (1440, 24));
        assert_eq!(history.samples[0].at, "1970-01-02T00:00:00Z");
    }
}
