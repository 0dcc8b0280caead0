//! The results of the cases, compared with their limits.

use std::time::Duration;

use serde::Serialize;

use crate::metrics::calibrate::to_millis;
use crate::report::{Provenance, maximum};

/// No read or dry run may delay a write by more.
const DELAY_LIMIT_MS: f64 = 50.0;

/// All cases.
#[derive(Debug, Serialize)]
pub struct StallReport {
    /// Where and when.
    pub provenance: Provenance,
    /// The factor of all sizes.
    pub scale: usize,
    /// In the order in which they ran.
    pub cases: Vec<CaseResult>,
}

/// One request, and what it did to the writer.
#[derive(Debug, Serialize)]
pub struct CaseResult {
    /// The request and the size of its data.
    pub case: String,
    /// Median latency of writes just before the case: the baseline.
    pub idle_write_p50_ms: f64,
    /// The slowest of these writes, which shows the noise of the machine.
    pub idle_write_max_ms: f64,
    /// Time of the request in each round.
    pub request_ms: Vec<f64>,
    /// The slowest write in each round.
    pub write_max_ms: Vec<f64>,
    /// The slowest write of all rounds, less the baseline.
    pub delay_ms: f64,
    /// That delay over its limit of 50 ms.
    pub delay_ratio: f64,
    /// The slowest request over its limit, if it has one.
    pub request_ratio: Option<f64>,
}

impl CaseResult {
    pub(super) fn new(
        case: String,
        (idle_write_p50_ms, idle_write_max_ms): (f64, f64),
        request_ms: Vec<f64>,
        write_max_ms: Vec<f64>,
        request_limit: Option<Duration>,
    ) -> Self {
        let delay_ms = (maximum(&write_max_ms) - idle_write_p50_ms).max(0.0);
        Self {
            case,
            idle_write_p50_ms,
            idle_write_max_ms,
            delay_ms,
            delay_ratio: delay_ms / DELAY_LIMIT_MS,
            request_ratio: request_limit.map(|limit| maximum(&request_ms) / to_millis(limit)),
            request_ms,
            write_max_ms,
        }
    }

    pub(super) fn line(&self) -> String {
        format!(
            "{:<62} {:>10.1} {:>6} {:>8.1} {:>8.1} {:>8.1} {:>6.2}",
            self.case,
            maximum(&self.request_ms),
            self.request_ratio.map_or("-".to_owned(), |ratio| format!("{ratio:.2}")),
            self.idle_write_p50_ms,
            self.idle_write_max_ms,
            self.delay_ms,
            self.delay_ratio
        )
    }
}

impl StallReport {
    /// The report as text.
    pub fn text(&self) -> String {
        let lines: Vec<String> = self.cases.iter().map(CaseResult::line).collect();
        format!(
            "scale {}, {} on {}; times in ms, and a ratio above 1 exceeds its limit\n\
             {:<62}    request  ratio idle p50 idle max    delay  ratio\n{}",
            self.scale,
            self.provenance.commit,
            self.provenance.processor,
            "case",
            lines.join("\n")
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ratios_take_the_worst_round() {
        let limit = Some(Duration::from_secs(1));
        let result =
            CaseResult::new(String::new(), (2.0, 9.0), vec![100.0, 500.0], vec![102.0, 4.0], limit);
        assert!((result.delay_ratio - 2.0).abs() < 1e-9);
        assert!((result.request_ratio.unwrap() - 0.5).abs() < 1e-9);
    }
}
