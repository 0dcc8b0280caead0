//! The results of the drills `sites`, `passive-site` and `witness`.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use serde::Serialize;

use super::results::Percentiles;

/// Counts and times. None of them affects the verdict.
#[derive(Debug, Default, Serialize)]
pub struct SiteResults {
    /// Trials by scenario, requests, and the acknowledged writes that `site lost` listed.
    pub counts: BTreeMap<String, usize>,
    /// By what was measured.
    pub times: BTreeMap<String, Times>,
    /// By the state of the passive site; drill `passive-site`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub added_latency: BTreeMap<&'static str, AddedLatency>,
}

/// The samples of one measurement.
#[derive(Debug, Default, Serialize)]
pub struct Times {
    /// Their number.
    pub samples: usize,
    /// Their distribution.
    pub ms: Percentiles,
    /// What each should stay below.
    pub target_ms: Option<u128>,
    /// How many did not.
    pub missed_target: usize,
    #[serde(skip)]
    nanoseconds: Vec<u64>,
}

/// How much a passive site adds to the median write latency of a round, in percent.
#[derive(Debug, Serialize)]
pub struct AddedLatency {
    /// The median over all pairs of rounds.
    pub percent: f64,
    /// The first and third quartiles.
    pub quartiles: [f64; 2],
    /// What the median should stay below.
    pub target_percent: f64,
}

impl SiteResults {
    pub(super) fn is_empty(&self) -> bool {
        self.counts.is_empty() && self.times.is_empty()
    }

    pub(super) fn count(&mut self, what: impl Into<String>, number: usize) {
        *self.counts.entry(what.into()).or_default() += number;
    }

    pub(super) fn measure(&mut self, what: &str, target: Option<Duration>, samples: &[Duration]) {
        let times = self.times.entry(what.to_owned()).or_default();
        for sample in samples {
            times.nanoseconds.push(sample.as_nanos().try_into().unwrap_or(u64::MAX));
            times.missed_target += usize::from(target.is_some_and(|target| *sample >= target));
        }
        times.samples = times.nanoseconds.len();
        times.ms = Percentiles::from_nanos(times.nanoseconds.clone()).unwrap_or_default();
        times.target_ms = target.map(|target| target.as_millis());
    }
}

impl fmt::Display for SiteResults {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (what, count) in &self.counts {
            writeln!(f, "count       {what}: {count}")?;
        }
        for (what, times) in &self.times {
            let Percentiles { p50, p99, max } = times.ms;
            write!(f, "time        {what}: p50 {p50:.2} ms, p99 {p99:.2} ms, max {max:.2} ms")?;
            if let Some(target) = times.target_ms {
                write!(
                    f,
                    "; {} of {} missed the target of {target} ms",
                    times.missed_target, times.samples
                )?;
            }
            writeln!(f)?;
        }
        for (state, AddedLatency { percent, quartiles: [low, high], target_percent }) in
            &self.added_latency
        {
            writeln!(
                f,
                "latency     {state}: {percent:+.1}% (quartiles {low:+.1}% and {high:+.1}%); \
                 the target is below {target_percent}%"
            )?;
        }
        Ok(())
    }
}
