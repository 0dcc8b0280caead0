//! After a promotion, keeps probing the voters of the old site that have been removed since. If that site has removed
//! this one's voters too, nothing can fence it, and this probe is all that reveals it.

use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::Failure;
use conclave_control::{Control, Job, Next, Scope, Spec};
use conclave_raft::timeline::TimelineId;
use futures::future::join_all;

use crate::membership::members::{KnownMemberRecord, known_members};
use crate::membership::seed::SeedRole;
use crate::running_node::RunningNode;

pub(super) struct RemovedVoters {
    node: Arc<RunningNode>,
    /// The voters from before the promotion, including those that are still members.
    voters: Vec<KnownMemberRecord>,
    changes: tokio::sync::watch::Receiver<u64>,
}

impl RemovedVoters {
    pub(super) fn new(node: Arc<RunningNode>) -> Self {
        let (voters, changes) =
            (node.dir.voters_before_promotion(), node.core.raft.watch_members());
        Self { node, voters, changes }
    }
}

impl Job for RemovedVoters {
    const SPEC: Spec = Spec::new(
        "removed-voters",
        Scope::Member,
        "Check that the member can write to its data directory.",
    )
    .external()
    .every(Duration::from_secs(3));

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        if self.node.identity.role == SeedRole::Follower {
            return Ok(Next::Done);
        }
        if self.voters.is_empty() && control.state().sites().is_none() {
            return Ok(Next::Idle);
        }
        let timeline = control.raft().timeline_report().timeline;
        if timeline.id == TimelineId::default() {
            return Ok(Next::Idle);
        }
        let members = known_members(control.raft());
        // A node's ID is the index of its admission.
        let is_old = |one: &&KnownMemberRecord| {
            one.role == SeedRole::Voter
                && one.id < timeline.first_index
                && !timeline.voters.contains(&one.id)
        };
        let mut removed = self.voters.clone();
        removed.retain(|voter| {
            !members.iter().any(|one| one.id == voter.id || one.peer_address == voter.peer_address)
        });
        let voters: Vec<_> = removed.iter().chain(members.iter().filter(is_old)).cloned().collect();
        if voters != self.voters {
            self.node.dir.write_voters_before_promotion(&voters)?;
            self.voters = voters;
        }
        let probes =
            removed.iter().filter_map(KnownMemberRecord::to_known).map(|voter| async move {
                control.raft().probe_removed_voter(&voter).await;
            });
        join_all(probes).await;
        Ok(Next::Idle)
    }

    async fn event(&mut self, _: &Control) {
        if self.changes.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}
