//! The scenarios of the drill `sites`, and their order.

use clap::ValueEnum;

use crate::rng::Rng;

/// What happens in one trial.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Scenario {
    /// Switch to the passive site and back.
    Switch,
    /// Kill the active site, promote the passive site, and restart the old site.
    SiteLoss,
    /// Promote during a partition while both sites accept writes, reconnect, and switch back.
    Partition,
    /// Promote during a partition with a site lease of 5 seconds.
    Lease,
    /// Promote, remove the voters of the lost site, and start them again. Two trials cover both orders of their start
    /// and the link's return.
    RemovedVoters,
    /// Promote during a partition with a site lease of 25 seconds, which delays the promotion.
    LongLease,
    /// Kill the leader during a switch. Four trials cover all steps.
    InterruptedSwitch,
    /// Attempt to promote while there is a leader, and without a majority.
    RefusedPromotion,
    /// Promote on two nodes at the same time.
    ConcurrentPromotion,
    /// Kill the promoted node and repeat the command. Four trials cover all steps.
    InterruptedPromotion,
}

impl Scenario {
    const DEFAULT: &[Self] =
        &[Self::Switch, Self::SiteLoss, Self::Partition, Self::Lease, Self::RemovedVoters];

    pub(super) fn name(self) -> String {
        self.to_possible_value().map_or_default(|value| value.get_name().to_owned())
    }

    /// Endless numbered rounds, each with all selected scenarios in a random order.
    pub(super) fn plan(selected: &[Self], mut rng: Rng) -> impl Iterator<Item = (usize, Self)> {
        let scenarios = if selected.is_empty() { Self::DEFAULT } else { selected };
        (0..).flat_map(move |round| {
            let mut order = scenarios.to_vec();
            rng.shuffle(&mut order);
            order.into_iter().map(move |scenario| (round, scenario))
        })
    }
}
