//! Background tasks that keep a node up to date with its engine: members, failures, staleness.

use std::sync::{Arc, Weak};
use std::time::Duration;

use openraft::ChangeMembers;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::Fatal;

use super::cadence::Cadence;
use crate::adapter::{Engine, convert};
use crate::engine::runtime::run_blocking;
use crate::node::resume::Host;
use crate::node::{RaftNode, staleness};
use crate::wire::node_info::NOBODY;

/// A restart can add this much to a follower's staleness.
const MARK_INTERVAL: Duration = Duration::from_secs(1);
const JOINT_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Follows the member list in the log, and logs each new leader.
pub(crate) async fn watch_members(node: Weak<RaftNode>, raft: Engine) {
    let mut metrics = raft.server_metrics();
    let mut led_by = None;
    while metrics.changed().await.is_ok() {
        let Some(node) = node.upgrade() else { return };
        let (leader, term) = {
            let now = metrics.borrow_and_update();
            (now.current_leader, convert::term(&now.vote))
        };
        if let Some(leader) = leader.filter(|id| *id != NOBODY)
            && led_by != Some((leader, term))
        {
            led_by = Some((leader, term));
            let here = leader == node.config.node_id;
            tracing::info!(node = node.config.node_id, leader, term, here, "leader.elected");
        }
        let before = node.members.list();
        node.update_members_from_log();
        let after = node.members.list();
        for id in before.members.keys().filter(|id| !after.members.contains_key(id)) {
            // It may have to wait for a sync.
            let (log, id) = (Arc::clone(&node.log), *id);
            if let Ok(Err(fault)) = run_blocking(move || log.remove_peer(id)).await {
                node.fail(&fault.to_string());
            }
        }
    }
}

/// Completes a change of voters that was interrupted between its two entries. The engine would keep the joint
/// configuration, which needs a majority of the old voters too.
pub(crate) async fn finish_voter_changes(node: Weak<RaftNode>, raft: Engine, cadence: Cadence) {
    let mut seen = None;
    while let Some(node) = node.upgrade() {
        let stored = Arc::clone(&raft.server_metrics().borrow_watched().membership_config);
        let joint = stored.log_id().filter(|_| stored.membership().get_joint_config().len() > 1);
        if joint.is_some() && joint == seen && node.is_leader() {
            // After a failure, the next check tries again.
            drop(node.change(ChangeMembers::AddVoterIds([].into()), true).await);
        }
        seen = joint;
        drop(node);
        cadence.next_round(JOINT_CHECK_INTERVAL).await;
    }
}

/// Stops the node when the engine has stopped because of an error.
pub(crate) async fn watch_engine(node: Weak<RaftNode>, raft: Engine) {
    let mut metrics = raft.metrics();
    loop {
        let state = metrics.borrow_and_update().running_state.clone();
        let Some(node) = node.upgrade() else { return };
        match state {
            Ok(()) => drop(node),
            Err(Fatal::Stopped) => return,
            Err(fatal) => return node.fail(&fatal.to_string()),
        }
        if metrics.changed().await.is_err() {
            break;
        }
    }
    // An engine that panics publishes no last state.
    if let Err(fatal @ Fatal::Panicked) = raft.with_raft_state(|_| ()).await
        && let Some(node) = node.upgrade()
    {
        node.fail(&format!(
            "the consensus engine has {fatal}. If this recurs, move the data directory aside for a bug report, \
             and replace the member with `conclave cluster seed --replace`"
        ));
    }
}

/// Regularly saves a follower's staleness for its next run. After a failure the previous mark is still true.
pub(crate) async fn save_marks(node: Weak<RaftNode>) {
    let mut was_failing = false;
    while let Some(node) = node.upgrade() {
        let save = move || {
            Some(node.mark_file.as_ref()?.save(&node.staleness, &node.suspensions, &node.state))
        };
        let Ok(Some(saved)) = run_blocking(save).await else { return };
        if !was_failing && let Err(error) = &saved {
            tracing::warn!(
                %error,
                "cannot save the time of the last sync; after a restart, this follower may have \
                 to wait for a leader"
            );
        }
        was_failing = saved.is_err();
        tokio::time::sleep(MARK_INTERVAL).await;
    }
}

/// Regularly checks for pauses of the process or its machine, and whether the node has lost its cluster.
pub(crate) async fn watch_time(
    node: Weak<RaftNode>,
    host: Option<Arc<dyn Host>>,
    cadence: Cadence,
) {
    while let Some(strong) = node.upgrade() {
        if let Some(host) = &host {
            // The next reading covers one that has failed.
            strong.suspensions.check(&**host).ok();
        }
        strong.staleness.tick();
        strong.update_isolation();
        drop(strong);
        cadence.next_round(staleness::TICK_INTERVAL).await;
    }
}
