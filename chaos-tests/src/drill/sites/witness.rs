//! The drill `witness`: two voters in each of two locations, and a voter that does not lead in a third.

use std::fs::OpenOptions;
use std::io::Write as _;
use std::time::Duration;

use conclave_server::membership::seed::SeedRole;
use tokio::time::Instant;

use super::testbed::Testbed;
use super::traffic::Route;
use super::trial::Trial;
use crate::drill::report::DrillReport;
use crate::drill::steps::DrillOptions;
use crate::process::command::HarnessError;
use crate::process::wan::Location;

const FIRST_WRITE_TARGET: Duration = Duration::from_secs(3);

pub(in crate::drill) async fn run(
    options: &DrillOptions,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    let mut testbed = Testbed::create(2, options).await?;
    let outcome = run_trials(&mut testbed, options.trials, report).await;
    testbed.finish(outcome, options, report);
    Ok(())
}

async fn run_trials(
    testbed: &mut Testbed,
    trials: u32,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    let mut add = |name, location| testbed.add_node(name, SeedRole::Voter, location);
    let joining @ [.., witness] =
        [add("b1", Location::B)?, add("b2", Location::B)?, add("witness", Location::Elsewhere)?];
    let config = testbed.cluster.nodes[witness].spec.config();
    writeln!(OpenOptions::new().append(true).open(config)?, "[cluster]\nleads = false")?;
    testbed.join(&joining).await?;
    testbed.start_balancer().await?;
    for number in 0..trials {
        testbed.cluster.wait_leader(Some(witness)).await?;
        let favors_witness = number % 2 == 1;
        let scenario = if favors_witness { "witness-ahead" } else { "location-loss" };
        let steps =
            async |trial: &mut Trial<'_>| lose_location(trial, witness, favors_witness).await;
        Box::pin(Trial::run(testbed, report, scenario, steps)).await?;
    }
    Ok(())
}

async fn lose_location(
    trial: &mut Trial<'_>,
    witness: usize,
    favors_witness: bool,
) -> Result<(), HarnessError> {
    if favors_witness {
        // Of the survivors, only the witness gets this write, so only the witness can be elected.
        let client = trial.any_client(trial.old)?;
        trial.testbed.wan.cut()?;
        trial.traffic.add_writer(Route::OldSite, client);
        trial.traffic.next_write(Route::OldSite).await?;
    }
    let (victims, killed) = (trial.testbed.nodes_in(trial.old), Instant::now());
    trial.testbed.kill(&victims).await?;
    if favors_witness {
        trial.testbed.wan.heal()?;
    }
    let written = trial.traffic.next_write(Route::Balancer).await?;
    trial.measure("kill to first write", Some(FIRST_WRITE_TARGET), written - killed);
    trial.testbed.cluster.wait_leader(Some(witness)).await?;
    trial.traffic.next_write(Route::Balancer).await?;
    trial.testbed.start(&victims)
}
