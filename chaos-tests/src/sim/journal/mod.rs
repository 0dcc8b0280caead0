//! The journal workload, which checks the invariants E1 to E4 and E11 of `node/docs/development/invariants.md`.
//!
//! An `editor` changes one account. Throughout the run, members are compared with a `model` of that account: `watcher`
//! checks the event stream, `past` access and diffs, `contents` the rows and the trash, and `scrubber` the disks. In
//! the staged workload, the editor hands its changes to the `stager`.

mod contents;
mod editor;
mod events;
mod invariants;
mod legacy_undo;
mod model;
mod past;
mod policies;
mod rows;
mod scenario;
mod scrubber;
mod stager;
mod step;
mod undo;
mod watcher;

use std::error::Error;
use std::rc::Rc;

use conclave_domain::types::id::Id;
use tokio::task::{JoinHandle, spawn_local};

use self::invariants::UNDO;
use self::scenario::Scenario;
use super::client::SimulationState;
use super::clocks::{TrueTime, WallClock};
use super::process::Installation;
use crate::rng::Rng;

/// The running workload.
pub(super) struct Journal {
    scenario: Rc<Scenario>,
    tasks: Vec<JoinHandle<()>>,
    rng: Rng,
}

impl Journal {
    pub(super) async fn start(
        simulation: Rc<SimulationState>,
        mut rng: Rng,
    ) -> Result<Self, Box<dyn Error>> {
        let scenario = Rc::new(Scenario::create(simulation, &mut rng).await?);
        let shared = || Rc::clone(&scenario);
        let mut tasks = vec![
            spawn_local(editor::run(shared(), rng.fork("editor"))),
            spawn_local(sample(shared(), rng.fork("samples"))),
        ];
        for login in watcher::LOGINS {
            let role = Id::from_login(scenario.admin.account(), login)?;
            tasks.push(spawn_local(watcher::run(shared(), role, rng.fork(login))));
        }
        let true_time = TrueTime::new(1);
        for at in 0..scenario.member_count() {
            let clock = WallClock::new(&true_time);
            let jobs: &[_] =
                if scenario.is_staged() { &["scrub", "stage-expiry"] } else { &["scrub"] };
            let installation = Installation::new(jobs, "", clock, rng.fork("jobs"))?;
            scenario.simulation.machines.borrow_mut()[at].install(installation.into());
            tasks.push(spawn_local(scrubber::run(
                shared(),
                at,
                rng.fork(&format!("scrubber {at}")),
            )));
        }
        Ok(Self { scenario, tasks, rng })
    }

    /// The number of commands that the cluster has accepted.
    pub(super) fn accepted(&self) -> usize {
        self.scenario.model.borrow().steps.len()
    }

    /// Returns the tasks to wait for.
    pub(super) fn stop(&mut self) -> Vec<JoinHandle<()>> {
        self.scenario.is_stopped.set(true);
        std::mem::take(&mut self.tasks)
    }

    /// Checks the converged cluster, which is unusable afterward.
    pub(super) async fn finish(mut self) {
        let Self { scenario, rng, .. } = &mut self;
        if scenario.is_staged() {
            stager::check_nothing_is_left(scenario).await;
        }
        scrubber::check_all_members(scenario).await;
        // All members have the same state hash, so one stands for all.
        let at = rng.index(scenario.member_count());
        if let Some((node, _)) = scenario.member(at) {
            contents::check(scenario, &node);
            past::check_all(scenario, &node, rng);
            let disk = scenario.simulation.machines.borrow()[at].disk.clone();
            scenario.check(UNDO, &node, |_, _| {
                contents::check_hash(&node.state, &disk, &scenario.findings)
            });
        }
    }
}

/// Checks random members, including those that are isolated or catching up.
async fn sample(scenario: Rc<Scenario>, mut rng: Rng) {
    while scenario.pause(&mut rng, 400).await {
        if let Some((node, _)) = scenario.member(rng.index(scenario.member_count())) {
            contents::check(&scenario, &node);
            past::check_one(&scenario, &node, &mut rng);
        }
    }
}
