//! The measured steps and their growth.

use std::fs;

use serde::Serialize;

use crate::error::BenchError;

/// One step, at every size.
#[derive(Debug, Serialize)]
pub struct StepResult {
    /// What was done.
    pub step: &'static str,
    /// The unit of the values.
    pub unit: &'static str,
    /// At each size.
    pub points: Vec<ScalePoint>,
    /// The exponent of growth between the ends; nothing with one size only.
    pub slope: Option<f64>,
    /// The last value over the first.
    pub ratio: Option<f64>,
}

/// One value.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct ScalePoint {
    /// Variables there were.
    pub secrets: usize,
    /// Roles there were.
    pub roles: usize,
    /// The median.
    pub value: f64,
}

/// Results collected while the state grows.
#[derive(Debug, Default)]
pub(super) struct StepResults(Vec<StepResult>);

impl StepResults {
    pub(super) fn add(&mut self, step: &'static str, unit: &'static str, point: ScalePoint) {
        if let Some(line) = self.0.iter_mut().find(|line| line.step == step) {
            line.points.push(point);
        } else {
            self.0.push(StepResult { step, unit, points: vec![point], slope: None, ratio: None });
        }
    }

    pub(super) fn finish(mut self) -> Vec<StepResult> {
        for line in &mut self.0 {
            if let (Some(first), Some(last)) = (line.points.first(), line.points.last())
                && last.secrets > first.secrets
                && first.value > 0.0
            {
                let ratio = last.value / first.value;
                let growth = last.secrets as f64 / first.secrets as f64;
                line.ratio = Some(ratio);
                line.slope = Some(ratio.ln() / growth.ln());
            }
        }
        self.0
    }
}

pub(super) fn scale_error(what: impl std::fmt::Display) -> BenchError {
    BenchError::Usage(format!("scale: {what}"))
}

/// Bytes of memory that processes hold.
pub(crate) fn resident_bytes(pids: &[u32]) -> u64 {
    let page = rustix::param::page_size() as u64;
    let of = |pid: &u32| {
        let text = fs::read_to_string(format!("/proc/{pid}/statm")).ok()?;
        text.split(' ').nth(1)?.parse::<u64>().ok()
    };
    pids.iter().filter_map(of).sum::<u64>() * page
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slope_is_the_exponent_of_growth() {
        let mut lines = StepResults::default();
        for (secrets, flat, linear) in [(1_000, 5.0, 2.0), (1_000_000, 5.0, 2000.0)] {
            let point = |value| ScalePoint { secrets, roles: 1, value };
            lines.add("flat", "us", point(flat));
            lines.add("linear", "us", point(linear));
        }
        let lines = lines.finish();
        assert!(lines[0].slope.unwrap().abs() < 1e-9);
        assert!((lines[1].slope.unwrap() - 1.0).abs() < 1e-9);
    }
}
