//! Compares this node's clock with those of the voters. It takes the node out of service if the difference makes logins
//! fail, and wakes the other jobs when the time has jumped.

use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::Failure;
use conclave_control::{Control, Job, Next, Scope, Spec};
use conclave_domain::types::time::Timestamp;

use crate::running_node::member::Member;

/// A smaller difference is neither a jump nor a reason to take a node out of service.
const ERROR_MIN: Duration = Duration::from_secs(30);

pub(super) struct Clock {
    node: Arc<dyn Member>,
    /// The uptime, the time and the retention time in the last round.
    last: Option<(Duration, Timestamp, Option<Timestamp>)>,
}

impl Clock {
    pub(super) fn new(node: Arc<dyn Member>) -> Self {
        Self { node, last: None }
    }

    /// A token is issued by one clock and expires by another, so it loses their difference from its lifetime.
    fn error_max(&self) -> Duration {
        let api = &self.node.config().api;
        let lifetime =
            Duration::from_secs(api.user_token_seconds.min(api.host_token_seconds).into());
        (lifetime / 2).max(ERROR_MIN)
    }

    fn has_jumped(&mut self, control: &Control) -> bool {
        let (uptime, now) = (control.uptime(), control.now());
        let retention = control.clock().known_retention_time();
        self.last.replace((uptime, now, retention)).is_some_and(|(before, then, retained)| {
            let expected = 2 * uptime.saturating_sub(before) + ERROR_MIN;
            let has_moved = |from: Timestamp, to: Timestamp| {
                to.since(from) > expected || from.since(to) > ERROR_MIN
            };
            has_moved(then, now) || retained.zip(retention).is_some_and(|(a, b)| has_moved(a, b))
        })
    }
}

impl Job for Clock {
    const SPEC: Spec = Spec::new(
        "clock",
        Scope::Member,
        "Check time synchronization on all voters. Until a majority agrees on the time, no \
         certificate is renewed and nothing is deleted.",
    )
    .every(Duration::from_secs(1))
    .retry(Duration::from_secs(1), Duration::from_secs(4))
    .problem("time-unconfirmed");

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        let refreshed = control.clock().refresh().await;
        let error = control.clock().local_error();
        self.node.set_wrong_clock(error.is_some_and(|error| error > self.error_max()));
        if self.has_jumped(control) {
            control.wake(|name| name != Self::SPEC.name);
        }
        refreshed.map(|()| Next::Idle)
    }
}
