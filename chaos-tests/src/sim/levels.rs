//! Chooses the feature level at which a cluster starts, and observes the levels at which its faults occur.

use std::cell::Cell;

use conclave_domain::model::feature_level::NEWEST;
use conclave_generator::released_levels;

use super::workload::Workload;

/// One in this many consecutive seeds starts at the level of an earlier release.
const UPGRADE_EVERY: u64 = 10;

/// The level is computed and not drawn, so that every range of seeds has the same share of each.
pub(super) fn initial(workload: Workload, seed: u64) -> u32 {
    let mut released = released_levels();
    released.retain(|level| (workload.level_min()..NEWEST).contains(level));
    (seed / UPGRADE_EVERY)
        .checked_rem(released.len() as u64)
        .filter(|_| seed.is_multiple_of(UPGRADE_EVERY))
        .and_then(|turn| released.get(usize::try_from(turn).ok()?).copied())
        .unwrap_or(NEWEST)
}

/// The levels that a cluster had when faults were injected.
#[derive(Default)]
pub(super) struct FaultLevels {
    first: Cell<Option<u32>>,
    highest: Cell<u32>,
}

impl FaultLevels {
    pub(super) fn observe(&self, level: u32) {
        self.first.set(self.first.get().or(Some(level)));
        self.highest.set(self.highest.get().max(level));
    }

    /// `None` until the faults begin.
    pub(super) fn first(&self) -> Option<u32> {
        self.first.get()
    }

    /// Whether faults occurred both before and after an upgrade.
    pub(super) fn has_risen(&self) -> bool {
        self.first().is_some_and(|first| first < self.highest.get())
    }

    /// Whether the faults must continue, because all of them so far were below the newest level.
    pub(super) fn awaits_upgrade(&self) -> bool {
        self.first().is_some() && self.highest.get() < NEWEST
    }
}
