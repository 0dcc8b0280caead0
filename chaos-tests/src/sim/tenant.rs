//! A client that uses all features in an account of its own, with the commands of [`conclave_generator`].
//!
//! It has no model: the replay checks its replies and their effects. In the staged workload, it stages its loads and
//! undos, and sends other commands to the same account between their preparation and their commit.

use std::rc::Rc;
use std::time::Duration;

use conclave_domain::model::command::{Command, Envelope};
use conclave_domain::types::id::AccountName;
use conclave_generator::{Feature, Generator};
use conclave_storage::Readiness;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::client::SimulationState;
use super::staging::{self, Staged};
use super::workload::Workload;
use crate::rng::Rng;

/// The requests before the faults, which give the later ones something to act on.
const INITIAL_REQUESTS: usize = 20;
const ATTEMPTS_MAX: usize = 3;
/// Most changes have one part, which leaves more time for commits.
const PART_BYTES: usize = 2_000;
/// A staged seed concentrates on one of these, so that a change and the commands before its commit touch the same rows.
/// The features with the most intricate footprints occur twice.
const FOCUSES: [Feature; 11] = [
    Feature::Kv,
    Feature::Kv,
    Feature::Leases,
    Feature::Leases,
    Feature::Folders,
    Feature::Folders,
    Feature::Secrets,
    Feature::Pki,
    Feature::Certificates,
    Feature::Users,
    Feature::TemporaryAccess,
];

/// Fills the account, and starts the client if this seed has one. It stops when the result is dropped.
pub(super) async fn start(
    simulation: &Rc<SimulationState>,
    seed: &Rng,
) -> Result<Option<JoinSet<()>>, String> {
    let mut rng = seed.fork("tenant");
    if !rng.chance(simulation.workload.tenant_share()) {
        return Ok(None);
    }
    let account = AccountName::new("tenant").map_err(|error| error.to_string())?;
    let focus = FOCUSES[rng.index(FOCUSES.len())];
    let mut generator = |features: &[Feature]| {
        Generator::in_account(rng.next_u64(), account.clone()).with_features(features)
    };
    let (mut commands, mut changes) = if simulation.workload == Workload::Staged {
        (generator(&[focus]), Some(generator(&[focus, focus, Feature::Journal])))
    } else {
        (generator(&Feature::OF_ACCOUNT), None)
    };
    let mut tenant = Tenant { simulation: Rc::clone(simulation), rng };
    for _ in 0..INITIAL_REQUESTS {
        tenant.request(&mut commands, changes.as_mut(), 0).await;
    }
    let mut task = JoinSet::new();
    task.spawn_local(tenant.run(commands, changes));
    Ok(Some(task))
}

/// Stops the client, which ends by itself only if it panics.
pub(super) fn stop(simulation: &SimulationState, task: Option<JoinSet<()>>) {
    if let Some(Err(error)) = task.and_then(|mut task| task.try_join_next()) {
        simulation.findings.report("I13 no panic", error.to_string());
    }
}

struct Tenant {
    simulation: Rc<SimulationState>,
    rng: Rng,
}

impl Tenant {
    async fn run(mut self, mut commands: Generator, mut changes: Option<Generator>) {
        let workload = self.simulation.workload;
        loop {
            sleep(Duration::from_millis(self.rng.between(1, workload.tenant_pause_max_ms()))).await;
            let at = self.any_machine();
            self.request(&mut commands, changes.as_mut(), at).await;
        }
    }

    async fn request(
        &mut self,
        commands: &mut Generator,
        changes: Option<&mut Generator>,
        at: usize,
    ) -> Option<bool> {
        match changes {
            Some(changes) => self.stage_next(changes, commands, at).await,
            None => self.send_next(commands, at).await,
        }
    }

    fn any_machine(&mut self) -> usize {
        self.rng.index(self.simulation.machines.borrow().len())
    }

    /// `None` if the machine or its disk is down.
    fn draw(&self, generator: &mut Generator, at: usize) -> Option<Envelope> {
        let (node, now) = self.simulation.running(at)?;
        node.state.read(|view| generator.next(view.state, &view.journal(), view.applied, now)).ok()
    }

    async fn send_next(&mut self, generator: &mut Generator, at: usize) -> Option<bool> {
        let envelope = self.draw(generator, at)?;
        self.send(&envelope, at).await
    }

    /// Returns whether the command was accepted. While that is unknown, it retries through other members.
    async fn send(&mut self, envelope: &Envelope, mut at: usize) -> Option<bool> {
        for _ in 0..ATTEMPTS_MAX {
            if let Some((node, _)) = self.simulation.running(at)
                && let Some(is_accepted) = staging::propose(&self.simulation, &node, envelope).await
                // Some replies are lost on their way to the client.
                && !self.rng.chance(30)
            {
                return Some(is_accepted);
            }
            at = self.any_machine();
        }
        None
    }

    async fn stage_next(
        &mut self,
        changes: &mut Generator,
        commands: &mut Generator,
        at: usize,
    ) -> Option<bool> {
        let change = self.draw(changes, at)?;
        let (_, command) = change.unwrapped();
        // The scripts often repeat their declarations, and a load without changes has nothing to conflict with.
        let is_empty = matches!(command, Command::LoadPolicy { changes, .. } if changes.is_empty());
        if is_empty || !command.can_be_staged() {
            return self.send(&change, at).await;
        }
        let (node, _) = self.simulation.running(at)?;
        let Staged { mut commit, readiness } =
            staging::add_parts(&self.simulation, &node, &change, PART_BYTES, &mut self.rng).await?;
        let mut has_other_writes = false;
        for _ in 0..self.rng.between(1, 3) {
            has_other_writes |= self.send_next(commands, at).await?;
        }
        (_, commit.at) = self.simulation.running(at)?;
        let is_accepted = self.send(&commit, at).await?;
        self.simulation.findings.count(
            "R1 prepared commits after generated commands",
            is_accepted && has_other_writes && readiness == Some(Readiness::Ready),
        );
        Some(is_accepted)
    }
}
