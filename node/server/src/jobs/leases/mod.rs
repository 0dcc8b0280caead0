//! The lease job makes the users in each database match the leases in the log. On the leader only.
//!
//! Each issuer has a [`worker`] of its own, so that one database never delays another. The state is the only list of
//! work, and every step can be repeated, so a new leader needs nothing from the old one.
//!
//! A deposed leader may continue for a moment, and cannot harm a live user. It locks or drops a user only for a reason
//! that no later entry can undo: the lease is committed as revoking, or it is missing behind a barrier that was taken
//! after the user was seen. Names are never reused, and the log checks every step again.
//!
//! A request commits a lease and waits until the leader has created its user. The password is derived from the root
//! key, and the user's name contains its latest expiry, so even a cluster that was restored from a backup can clean up
//! without any other record.

mod connector;
mod entitlements;
mod gauges;
mod log;
mod port;
mod postdated;
mod records;
mod roles;
mod survey;
mod sweeper;
mod worker;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::Failure;
use conclave_control::{Control, Job, Next, Scope, Spec};
use conclave_domain::model::lease::Phase;
use conclave_domain::model::records::IssuerKey;
use conclave_domain::state::State;
use tokio::task::{AbortHandle, JoinSet};

pub(super) use self::entitlements::Entitlements;
use self::log::LeaseLog;
pub(crate) use self::port::{LeaseService, issuer_statuses};
use self::worker::Worker;
use crate::running_node::RunningNode;
use crate::running_node::issuers::database_issuers;

/// How long a change that no request waits for, such as a new issuer or a shorter TTL, may go unnoticed.
const REVIEW_INTERVAL: Duration = Duration::from_millis(500);
/// A cluster without issuers does not pay for a round after each write.
const PAUSE_WITHOUT_ISSUERS: Duration = Duration::from_millis(100);

pub(super) struct Leases {
    node: Arc<RunningNode>,
    tasks: JoinSet<()>,
    running: BTreeMap<IssuerKey, AbortHandle>,
    /// The entry at which all workers were last woken, and the uptime then.
    reviewed: Option<(u64, Duration)>,
    /// The entry at the last round.
    seen: u64,
}

impl Job for Leases {
    const SPEC: Spec = Spec::new(
        "leases",
        Scope::WritingLeader,
        "Run `conclave cluster status` to see the issuers and their errors.",
    )
    .external()
    .on_entry()
    .every(REVIEW_INTERVAL)
    .problem("issuer-failing")
    .serves_requests();

    /// After each change of the state, wakes the workers for which a request may be waiting, and soon all others.
    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        let (uptime, applied) = (control.uptime(), control.state().applied_index());
        let has_new_entries = std::mem::replace(&mut self.seen, applied) != applied;
        control.state().read(|view| match self.reviewed {
            Some((_, at)) if uptime < at + REVIEW_INTERVAL / 2 => {
                self.wake_urgent(control, view.state);
            }
            // Workers sleep until their next lease expires, which a jump of the time brings closer.
            Some((entry, at)) if entry == view.applied.0 && uptime < at + 10 * REVIEW_INTERVAL => {}
            _ => {
                self.reviewed = Some((view.applied.0, uptime));
                self.review(control, view.state);
            }
        });
        Ok(if self.node.issuers.any(|findings| findings.is_failing) {
            Next::Degraded(
                "At least one issuer cannot manage the users in its database.".to_owned(),
            )
        } else if self.running.is_empty() && has_new_entries {
            Next::After(PAUSE_WITHOUT_ISSUERS)
        } else {
            Next::Idle
        })
    }
}

impl Drop for Leases {
    fn drop(&mut self) {
        self.node.issuers.retain(|_| false);
    }
}

impl Leases {
    pub(super) fn new(node: Arc<RunningNode>) -> Self {
        Self { node, tasks: JoinSet::new(), running: BTreeMap::new(), reviewed: None, seen: 0 }
    }

    fn review(&mut self, control: &Control, state: &State) {
        while self.tasks.try_join_next().is_some() {}
        let mut obsolete = std::mem::take(&mut self.running);
        for key in database_issuers(state) {
            self.running.extend(obsolete.remove_entry(&key));
            self.wake(control, &key);
        }
        obsolete.values().for_each(AbortHandle::abort);
        self.node.issuers.retain(|key| !obsolete.contains_key(key));
    }

    fn wake_urgent(&mut self, control: &Control, state: &State) {
        let leases = state.leases();
        for key in leases.issuers() {
            if [Phase::Creating, Phase::Revoking]
                .iter()
                .any(|phase| leases.count_of_issuer(key, *phase) > 0)
            {
                self.wake(control, key);
            }
        }
    }

    fn wake(&mut self, control: &Control, key: &IssuerKey) {
        if self.running.get(key).is_none_or(AbortHandle::is_finished) {
            let log = LeaseLog { node: self.node.clone(), control: control.clone() };
            self.running
                .insert(key.clone(), self.tasks.spawn(Worker::keep_running(log, key.clone())));
        }
        self.node.issuers.handle(key).wake.notify_one();
    }
}
