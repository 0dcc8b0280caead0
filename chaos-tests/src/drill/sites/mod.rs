//! Drills for clusters that span distant locations. `node/docs/development/site-drills.md` describes them.
//!
//! - `testbed` has the cluster, `operator` runs `conclave cluster site`, and `traffic` records the clients' requests.
//! - `trial` has the steps that every scenario shares, and `ledger` accounts for each write.
//! - `switch`, `promotion`, `contested` and `removal` are the scenarios of the drill `sites`.
//! - `passive` and `witness` are drills with other layouts.

mod contested;
mod ledger;
mod operator;
pub(super) mod passive;
mod promotion;
mod removal;
mod switch;
mod testbed;
mod traffic;
mod trial;
pub(super) mod witness;

use super::report::DrillReport;
use super::site_scenario::Scenario;
use super::steps::DrillOptions;
use crate::process::command::HarnessError;
use crate::rng::Rng;
use testbed::Testbed;
use trial::Trial;

pub(super) async fn run(
    options: &DrillOptions,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    let mut testbed = Testbed::create(3, options).await?;
    let outcome = run_trials(&mut testbed, options, report).await;
    testbed.finish(outcome, options, report);
    Ok(())
}

async fn run_trials(
    testbed: &mut Testbed,
    options: &DrillOptions,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    testbed.add_passive_site().await?;
    testbed.add_follower().await?;
    testbed.start_balancer().await?;
    let plan = Scenario::plan(&options.scenarios, Rng::new(options.seed));
    for (round, scenario) in plan.take(options.trials as usize) {
        // The seed selects the first step to interrupt, so that runs of one trial can reach each.
        let round = round + usize::from(options.seed.to_le_bytes()[0]);
        let steps = async |trial: &mut Trial<'_>| match scenario {
            Scenario::Switch => switch::there_and_back(trial).await,
            Scenario::SiteLoss => promotion::after_site_loss(trial).await,
            Scenario::Partition => promotion::after_partition(trial).await,
            Scenario::Lease => promotion::with_lease(trial, 5).await,
            Scenario::LongLease => promotion::with_lease(trial, 25).await,
            Scenario::RemovedVoters => removal::removed_voters_return(trial, round).await,
            Scenario::InterruptedSwitch => switch::interrupted(trial, round).await,
            Scenario::RefusedPromotion => contested::refused(trial).await,
            Scenario::ConcurrentPromotion => contested::concurrent(trial).await,
            Scenario::InterruptedPromotion => contested::interrupted(trial, round).await,
        };
        Box::pin(Trial::run(testbed, report, &scenario.name(), steps)).await?;
    }
    Ok(())
}
