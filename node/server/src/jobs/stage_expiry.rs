//! Discards the parts of staged changes whose proposer has stopped.
//!
//! That is always safe, because a proposer whose stage is gone stages its change again. A new leader therefore
//! discards all stages, instead of guessing their age.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use conclave_api_core::commit::STAGING_TIME_MAX;
use conclave_common::exit::Failure;
use conclave_control::{Control, Job, Next, Scope, Spec};
use conclave_domain::model::command::Command;
use conclave_domain::model::stage::{StageCommand, StageId};

const CHECK_EVERY: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct StageExpiry {
    /// The uptime at which each stage was first seen; `None` until the stages of earlier leaders are gone.
    first_seen: Option<BTreeMap<StageId, Duration>>,
}

impl Job for StageExpiry {
    const SPEC: Spec = Spec::new(
        "stage-expiry",
        Scope::WritingLeader,
        "Fix the cause. Until then, the parts of interrupted policy changes use memory on every member.",
    )
    .every(CHECK_EVERY);

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        let now = control.uptime();
        let stages: BTreeSet<StageId> = control
            .state()
            .read(|view| view.state.staged_parts().map(|((stage, _), _)| *stage).collect());
        let mut kept = BTreeMap::new();
        for stage in stages {
            let seen = self.first_seen.as_ref().map(|all| all.get(&stage).copied().unwrap_or(now));
            if let Some(seen) = seen.filter(|seen| now.saturating_sub(*seen) <= STAGING_TIME_MAX) {
                kept.insert(stage, seen);
            } else {
                control.commit(Command::Stage(StageCommand::Discard(stage))).await?;
            }
        }
        self.first_seen = Some(kept);
        Ok(Next::Idle)
    }
}
