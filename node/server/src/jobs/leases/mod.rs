//! The lease job makes the users in each database match the leases in the log. On the leader only.
//!
//! Each issuer has a [`worker`] of its own, so that one database never delays another. The state is the only list of
//! work, and every step can be repeated, so a new leader needs nothing from the old one.
//!
//! A deposed leader may continue for a moment, and cannot harm a live user. It locks or drops a user only for a reason
//! that no later entry can undo: the lease is committed as revoking, or it is missing behind a barrier that was taken
//! after the user was seen. Names are never reused, and the log checks every step again.

mod backoff;
mod connector;
mod entitlements;
mod gauges;
mod port;
mod records;
mod survey;
mod sweeper;
mod term;
mod worker;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use conclave_domain::lease_types::Phase;
use conclave_domain::records::IssuerKey;
use conclave_domain::state::State;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, timeout_at};

pub(crate) use self::port::{LeaseService, issuer_statuses};
use self::term::Term;
use self::worker::Worker;
use crate::running_node::RunningNode;
use crate::running_node::issuers::database_issuers;

/// How long a change that no request waits for, such as a new issuer or a shorter TTL, may go unnoticed.
const REVIEW_INTERVAL: Duration = Duration::from_millis(500);

/// Manages the users of all issuers while this node leads.
pub(crate) async fn manage_leases(node: Arc<RunningNode>) {
    loop {
        let term = Term::begin(&node).await;
        let mut workers =
            Workers { term: term.clone(), tasks: JoinSet::new(), running: BTreeMap::new() };
        tokio::select! {
            biased;
            () = term.ended() => {}
            () = workers.supervise() => {}
            () = entitlements::enforce(&term) => {}
        }
        workers.tasks.shutdown().await;
        node.issuers.retain(|_| false);
    }
}

struct Workers {
    term: Term,
    tasks: JoinSet<()>,
    running: BTreeMap<IssuerKey, AbortHandle>,
}

impl Workers {
    /// After each change of the state, wakes the workers for which a request may be waiting, and soon all others.
    async fn supervise(&mut self) {
        let node = self.term.node.clone();
        loop {
            let reviewed = node.core.raft.applied_index();
            node.core.state.read(|view| self.review(view.state));
            let next_review = Instant::now() + REVIEW_INTERVAL;
            self.term.changed_since(reviewed).await;
            while Instant::now() < next_review {
                let seen = node.core.raft.applied_index();
                node.core.state.read(|view| self.wake_urgent(view.state));
                timeout_at(next_review, self.term.changed_since(seen)).await.ok();
            }
        }
    }

    fn review(&mut self, state: &State) {
        while self.tasks.try_join_next().is_some() {}
        let mut obsolete = std::mem::take(&mut self.running);
        for key in database_issuers(state) {
            self.running.extend(obsolete.remove_entry(&key));
            self.wake(&key);
        }
        obsolete.values().for_each(AbortHandle::abort);
        self.term.node.issuers.retain(|key| !obsolete.contains_key(key));
    }

    fn wake_urgent(&mut self, state: &State) {
        let leases = state.leases();
        for key in leases.issuers() {
            if [Phase::Creating, Phase::Revoking]
                .iter()
                .any(|phase| leases.count_of_issuer(key, *phase) > 0)
            {
                self.wake(key);
            }
        }
    }

    fn wake(&mut self, key: &IssuerKey) {
        if self.running.get(key).is_none_or(AbortHandle::is_finished) {
            let worker = Worker::keep_running(self.term.clone(), key.clone());
            self.running.insert(key.clone(), self.tasks.spawn(worker));
        }
        self.term.node.issuers.handle(key).wake.notify_one();
    }
}
