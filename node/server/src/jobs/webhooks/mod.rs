//! Sends the messages about requests for access to the webhooks of their groups.
//!
//! The pending messages are in the state, so the next leader continues with them. Each webhook sends one message at a time,
//! in a task of its own, so that a dead receiver delays no other.

mod delivery;
mod formats;
mod notice;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::Failure;
use conclave_control::{Control, Job, Next, Scope, Spec};
use conclave_domain::state::State;
use conclave_domain::types::id::RoleId;
use conclave_domain::types::time::Timestamp;
use tokio::task::{JoinError, JoinSet};
use tokio::time::Instant;

use self::delivery::Delivery;
use crate::running_node::RunningNode;

const CHECK_EVERY: Duration = Duration::from_secs(2);
const PARALLEL_MAX: usize = 64;
/// The pause after a failure doubles up to this.
const PAUSE_MAX: Duration = Duration::from_mins(5);
/// So many consecutive failures take about a minute, and are a problem of the cluster.
const FAILURES_TOLERATED: u32 = 6;

type Finished = (RoleId, Result<(), Failure>);

pub(super) struct Webhooks {
    node: Arc<RunningNode>,
    tasks: JoinSet<Finished>,
    finished: Option<Result<Finished, JoinError>>,
    busy: BTreeSet<RoleId>,
    /// When each webhook was last tried, and the time that identifies the settings of that attempt.
    attempts: BTreeMap<RoleId, (Instant, Timestamp)>,
}

impl Job for Webhooks {
    const SPEC: Spec = Spec::new(
        "request-webhooks",
        Scope::WritingLeader,
        "Run `conclave request webhook list` as the account's administrator to see the errors. Until they are fixed, \
         approvers are not notified.",
    )
    .every(CHECK_EVERY)
    .external()
    .problem("webhook-failing");

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        while let Some(finished) = self.finished.take().or_else(|| self.tasks.try_join_next()) {
            let (group, recorded) =
                finished.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()));
            self.busy.remove(&group);
            recorded?;
        }
        let failing = control.state().read(|view| {
            self.start_due(control, view.state);
            let outages = view.state.webhooks().filter_map(|(.., one)| one.outage.as_ref());
            outages.filter(|outage| outage.attempts >= FAILURES_TOLERATED).count()
        });
        Ok(match failing {
            0 => Next::Idle,
            1 => Next::Degraded("1 webhook for access requests keeps failing".to_owned()),
            _ => Next::Degraded(format!("{failing} webhooks for access requests keep failing")),
        })
    }

    async fn event(&mut self, _control: &Control) {
        self.finished = self.tasks.join_next().await;
        if self.finished.is_none() {
            std::future::pending::<()>().await;
        }
    }
}

impl Webhooks {
    pub(super) fn new(node: Arc<RunningNode>) -> Self {
        let (tasks, busy, attempts) = (JoinSet::new(), BTreeSet::new(), BTreeMap::new());
        Self { node, tasks, finished: None, busy, attempts }
    }

    fn start_due(&mut self, control: &Control, state: &State) {
        self.attempts.retain(|group, (_, settings)| {
            state.webhook(group).is_some_and(|webhook| webhook.created_at == *settings)
        });
        let due = state.webhooks().filter_map(|(group, webhook, deliveries)| {
            let message = *deliveries.pending.first().filter(|_| !self.busy.contains(group))?;
            let failures = deliveries.outage.as_ref().map_or(0, |outage| outage.attempts);
            let is_paused = failures > 0
                && !message.is_test()
                && self.attempts.get(group).is_some_and(|(at, _)| at.elapsed() < pause(failures));
            (!is_paused).then_some((failures, group, webhook, message))
        });
        let mut due: Vec<_> = due.collect();
        due.sort_by_key(|(failures, ..)| *failures);
        for (failures, group, webhook, message) in due {
            // Half of the tasks are reserved for the receivers that work.
            if self.busy.len() >= if failures == 0 { PARALLEL_MAX } else { PARALLEL_MAX / 2 } {
                break;
            }
            let delivery = Delivery::new(state, group, webhook, message, failures);
            self.busy.insert(group.clone());
            self.attempts.insert(group.clone(), (Instant::now(), webhook.created_at));
            let (node, control, group) = (self.node.clone(), control.clone(), group.clone());
            self.tasks.spawn(async move { (group, Box::pin(delivery.run(&node, &control)).await) });
        }
    }
}

fn pause(failures: u32) -> Duration {
    Duration::from_secs(2_u64.saturating_pow(failures)).min(PAUSE_MAX)
}
