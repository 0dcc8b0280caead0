//! Separates the instructions that requests cause from those that the passing of time causes.
//!
//! Timers fire and audit batches are shipped at fixed intervals, so a slower run has more of both:
//!
//! ```text
//! instructions = requests × per_request + batches × per_batch + seconds × per_second
//! ```
//!
//! The work for each record of a batch is part of `per_request`.

use std::fmt;

const MAX_TIMER_SHARE: f64 = 0.1;

/// What a node did during one part of the workload.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sample {
    pub(super) instructions: u64,
    pub(super) requests: u32,
    pub(super) batches: u64,
    pub(super) seconds: f64,
}

impl fmt::Display for Sample {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { instructions, requests, batches, seconds } = self;
        write!(
            out,
            "{instructions} instructions for {requests} requests and {batches} audit batches in {seconds:.1} s"
        )
    }
}

/// The instructions that do not depend on the number of requests.
#[derive(Debug, Clone, Copy)]
pub(super) struct Overhead {
    pub(super) per_batch: f64,
    pub(super) per_second: f64,
}

impl Overhead {
    /// Solves the equation for an idle node and for the same requests at two rates. Returns `None` if the two rates
    /// have too similar batch sizes to tell the cost of a batch from that of a request.
    pub(super) fn estimate(idle: Sample, slow: Sample, fast: Sample) -> Option<Self> {
        let timers = Self { per_batch: 0.0, per_second: idle.instructions as f64 / idle.seconds };
        let batch_share = |sample: Sample| sample.batches as f64 / f64::from(sample.requests);
        let estimate = (batch_share(slow) > 2.0 * batch_share(fast)).then(|| {
            let extra_instructions = timers.per_request(slow) - timers.per_request(fast);
            let extra_batches = batch_share(slow) - batch_share(fast);
            Self { per_batch: extra_instructions / extra_batches, ..timers }
        });
        // Timers skip ticks in a process that gets too little processor time, so too much is subtracted for them.
        estimate.filter(|overhead| overhead.per_batch > 0.0)
    }

    /// Whether so little is subtracted for timers that their skipped ticks cannot distort the result much.
    pub(super) fn is_small_part_of(self, sample: Sample) -> bool {
        sample.seconds * self.per_second <= MAX_TIMER_SHARE * sample.instructions as f64
    }

    pub(super) fn per_request(self, sample: Sample) -> f64 {
        let overhead = sample.batches as f64 * self.per_batch + sample.seconds * self.per_second;
        (sample.instructions as f64 - overhead) / f64::from(sample.requests)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(requests: u32, batches: u64, seconds: u32) -> Sample {
        let instructions =
            u64::from(requests) * 70_000 + batches * 300_000 + u64::from(seconds) * 900_000;
        Sample { instructions, requests, batches, seconds: seconds.into() }
    }

    #[test]
    fn cost_of_a_request_does_not_depend_on_the_duration_of_the_run() {
        for fast in [sample(8192, 100, 10), sample(8192, 700, 90)] {
            let overhead = Overhead::estimate(sample(0, 0, 5), sample(32, 30, 8), fast).unwrap();
            assert!((overhead.per_batch - 300_000.0).abs() < 0.01, "{overhead:?}");
            assert!((overhead.per_request(fast) - 70_000.0).abs() < 0.01, "{overhead:?}");
        }
    }

    #[test]
    fn negative_cost_of_a_batch_gives_no_estimate() {
        let starved = Sample { seconds: 60.0, ..sample(32, 30, 8) };
        assert!(Overhead::estimate(sample(0, 0, 5), starved, sample(8192, 100, 10)).is_none());
    }

    #[test]
    fn long_stall_is_not_subtracted_as_timer_ticks() {
        let overhead = Overhead { per_batch: 300_000.0, per_second: 900_000.0 };
        let fast = sample(8192, 100, 10);
        assert!(overhead.is_small_part_of(fast));
        assert!(!overhead.is_small_part_of(Sample { seconds: 90.0, ..fast }));
    }

    #[test]
    fn similar_batch_sizes_give_no_estimate() {
        let (idle, slow, fast) = (sample(0, 0, 5), sample(32, 32, 8), sample(256, 200, 60));
        assert!(Overhead::estimate(idle, slow, fast).is_none());
    }
}
