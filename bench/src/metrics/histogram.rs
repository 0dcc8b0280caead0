//! A latency histogram whose quantiles are accurate to within 0.8 %.

use std::time::Duration;

/// Decimal digits of precision: 128 buckets for each doubling of the value.
const SIGNIFICANT_DIGITS: u8 = 2;

/// Counts of latencies.
#[derive(Clone)]
pub struct Histogram {
    nanoseconds: hdrhistogram::Histogram<u64>,
    sum: Duration,
    max: Duration,
}

impl Default for Histogram {
    fn default() -> Self {
        Self::new()
    }
}

impl Histogram {
    /// An empty histogram.
    #[expect(
        clippy::expect_used,
        clippy::missing_panics_doc,
        reason = "the precision is a constant"
    )]
    pub fn new() -> Self {
        let nanoseconds = hdrhistogram::Histogram::new_with_max(1 << 40, SIGNIFICANT_DIGITS);
        Self {
            nanoseconds: nanoseconds.expect("a valid precision"),
            sum: Duration::ZERO,
            max: Duration::ZERO,
        }
    }

    /// Counts one latency. One of more than 18 minutes is counted in the last bucket.
    pub fn record(&mut self, latency: Duration) {
        self.nanoseconds.saturating_record(u64::try_from(latency.as_nanos()).unwrap_or(u64::MAX));
        self.sum += latency;
        self.max = self.max.max(latency);
    }

    /// Adds the counts of another histogram.
    pub fn merge(&mut self, other: &Self) {
        self.nanoseconds += &other.nanoseconds;
        self.sum += other.sum;
        self.max = self.max.max(other.max);
    }

    /// How many latencies were counted.
    pub fn len(&self) -> u64 {
        self.nanoseconds.len()
    }

    /// Whether none was counted.
    pub fn is_empty(&self) -> bool {
        self.nanoseconds.is_empty()
    }

    /// The smallest latency that at least `per_mille` of a thousand stay within (500 is the median);
    /// the upper edge of its bucket, but never above the maximum. Zero when empty.
    pub fn quantile(&self, per_mille: u16) -> Duration {
        let edge = self.nanoseconds.value_at_quantile(f64::from(per_mille) / 1000.0);
        Duration::from_nanos(edge).min(self.max)
    }

    /// The largest latency, exactly.
    pub fn max(&self) -> Duration {
        self.max
    }

    /// The mean; zero when empty.
    pub fn mean(&self) -> Duration {
        self.sum.checked_div(u32::try_from(self.len()).unwrap_or(u32::MAX)).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_are_within_one_bucket_of_the_exact_value() {
        let mut histogram = Histogram::new();
        for micros in 1..=1000_u64 {
            histogram.record(Duration::from_micros(micros));
        }
        for (per_mille, micros) in [(500, 500_u64), (990, 990), (999, 999), (1000, 1000)] {
            let got = histogram.quantile(per_mille).as_nanos();
            let want = u128::from(micros) * 1000;
            assert!(got >= want && got <= want + want / 128, "p{per_mille}: {got} for {want}");
        }
        assert_eq!(histogram.max(), Duration::from_millis(1));
        assert_eq!(histogram.mean(), Duration::from_nanos(500_500));
        assert_eq!(histogram.len(), 1000);
    }

    #[test]
    fn merged_histograms_equal_one_that_recorded_everything() {
        let (mut left, mut right, mut both) =
            (Histogram::new(), Histogram::new(), Histogram::new());
        for micros in 1..500_u64 {
            left.record(Duration::from_micros(micros));
            both.record(Duration::from_micros(micros));
            right.record(Duration::from_micros(micros * 7));
            both.record(Duration::from_micros(micros * 7));
        }
        left.merge(&right);
        for per_mille in [1, 500, 990, 1000] {
            assert_eq!(left.quantile(per_mille), both.quantile(per_mille));
        }
        assert_eq!(left.mean(), both.mean());
    }

    #[test]
    fn empty_histogram_returns_zero_and_huge_values_go_into_the_last_bucket() {
        let mut histogram = Histogram::new();
        assert_eq!(histogram.quantile(500), Duration::ZERO);
        assert_eq!(histogram.mean(), Duration::ZERO);
        histogram.record(Duration::from_secs(1 << 30));
        assert_eq!(histogram.len(), 1);
    }
}
