//! Runs the servers in turn (A/B/A/B). A round starts them, drives each in a closed loop for its peak rate, then each
//! in an open loop at a share of the lowest peak, and stops them. Noise that lasts longer than a round affects both.
//!
//! Interleaved, their closed loops take turns every second.

pub mod measure;

use std::time::Duration;

use self::measure::{Measurement, Totals};
use crate::error::BenchError;
use crate::load::{LoadPlan, LoopKind};
use crate::metrics::calibrate::{Calibration, calibrate};
use crate::servers::{BenchConfig, RunningServer, ServerSpec};
use crate::util::scratch::ScratchDir;

/// The measured part of one turn of interleaved closed loops.
const TURN: Duration = Duration::from_secs(1);
/// Load before each turn but the first. Meanwhile the other server finishes what it has put off, such as audit
/// records, and this one builds up its own share of that.
const TURN_WARM_UP: Duration = Duration::from_millis(250);

/// How long and how often.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    /// Not measured, before each measurement.
    pub warm_up: Duration,
    /// Each measurement.
    pub measured: Duration,
    /// Rounds of each entrant.
    pub rounds: usize,
    /// Whether the closed loops of a round take turns.
    pub is_interleaved: bool,
    /// The open loop's rate as a share of the slowest server's peak.
    pub open_loop_share: f64,
    /// Generator threads.
    pub threads: usize,
}

impl Timing {
    /// Warm-up and measured time of each turn of a closed loop.
    fn turns(&self) -> Vec<(Duration, Duration)> {
        if !self.is_interleaved {
            return vec![(self.warm_up, self.measured)];
        }
        let warm_up = |turn| if turn == 0 { self.warm_up } else { TURN_WARM_UP };
        let count = self.measured.as_millis().div_ceil(TURN.as_millis());
        (0..count).map(|turn| (warm_up(turn), TURN)).collect()
    }
}

/// One server's result in one round.
#[derive(Clone, Debug, serde::Serialize)]
pub struct RoundResult {
    /// Its name.
    pub name: &'static str,
    /// Its version.
    pub version: String,
    /// How it was set up.
    pub setup: &'static str,
    /// The machine, just before the closed loops.
    pub calibration: Calibration,
    /// The peak.
    pub closed: Measurement,
    /// At the same rate as the other server of the round.
    pub open: Measurement,
}

/// Runs all rounds in order and reports each step through `progress`.
pub async fn run(
    entrants: &[ServerSpec],
    setting: BenchConfig,
    timing: Timing,
    scratch: &ScratchDir,
    progress: impl Fn(&str),
) -> Result<Vec<RoundResult>, BenchError> {
    let mut results = Vec::new();
    for round in 1..=timing.rounds {
        let progress =
            |text: String| progress(&format!("round {round} of {}, {text}", timing.rounds));
        results.extend(run_round(entrants, setting, timing, scratch, progress).await?);
    }
    Ok(results)
}

/// Starts the servers, loads one at a time, and stops them.
async fn run_round(
    entrants: &[ServerSpec],
    setting: BenchConfig,
    timing: Timing,
    scratch: &ScratchDir,
    progress: impl Fn(String),
) -> Result<Vec<RoundResult>, BenchError> {
    let folders = entrants.iter().map(|_| ScratchDir::create(Some(scratch.path())));
    let folders = folders.collect::<Result<Vec<_>, _>>()?;
    let mut servers = Vec::new();
    for (entrant, folder) in entrants.iter().zip(&folders) {
        servers.push((RunningServer::start(entrant, setting, folder).await?, Totals::default()));
    }
    let calibration = calibrate(scratch.path())?;
    let plan = |server: &RunningServer, loop_kind, (warm_up, measured)| LoadPlan {
        clients: server.clients.clone(),
        loop_kind,
        warm_up,
        measured,
        threads: timing.threads,
    };
    let names: Vec<_> = servers.iter().map(|(server, _)| server.name).collect();
    progress(format!("{}: closed loop, {} clients …", names.join(" and "), setting.clients));
    for turn in timing.turns() {
        for (server, closed) in &mut servers {
            closed.add_load(server, plan(server, LoopKind::Closed, turn)).await?;
        }
    }
    let mut peaks = Vec::new();
    for (server, closed) in servers {
        peaks.push((closed.summary(server.name)?, server));
    }
    let lowest = peaks.iter().map(|(closed, _)| closed.ops_per_s).fold(f64::INFINITY, f64::min);
    let rate = lowest * timing.open_loop_share;
    let mut results = Vec::new();
    for (closed, server) in peaks {
        let name = server.name;
        progress(format!("{name}: {:.0}/s; now open loop at {rate:.0}/s …", closed.ops_per_s));
        let mut open = Totals::default();
        let whole = (timing.warm_up, timing.measured);
        open.add_load(&server, plan(&server, LoopKind::Open(rate), whole)).await?;
        let (version, setup, open) = (server.version.clone(), server.setup, open.summary(name)?);
        results.push(RoundResult { name, version, setup, calibration, closed, open });
        server.stop().await;
    }
    Ok(results)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interleaved_turns_add_up_to_the_measured_time_and_warm_up_fully_once() {
        let (warm_up, measured) = (Duration::from_secs(2), Duration::from_secs(3));
        let whole = Timing {
            warm_up,
            measured,
            rounds: 1,
            is_interleaved: false,
            open_loop_share: 0.7,
            threads: 1,
        };
        assert_eq!(whole.turns(), [(warm_up, measured)]);
        let turns = Timing { is_interleaved: true, ..whole }.turns();
        assert_eq!(turns, [(warm_up, TURN), (TURN_WARM_UP, TURN), (TURN_WARM_UP, TURN)]);
    }
}
