//! Records the elections that this node learns of, for `cluster history`.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use conclave_common::clock::format_time;
use conclave_common::exit::Failure;
use conclave_control::{Control, Job, Next, Scope, Spec};
use conclave_raft::Leadership;
use conclave_raft::node::status::NodeState;

use crate::admin::cluster_history::Election;
use crate::running_node::RunningNode;

pub(super) struct Elections {
    node: Arc<RunningNode>,
    seen: Leadership,
}

impl Elections {
    pub(super) fn new(node: Arc<RunningNode>) -> Self {
        Self { seen: node.core.raft.leadership(), node }
    }
}

impl Job for Elections {
    const SPEC: Spec = Spec::new("elections", Scope::Member, "Restart the member.");

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        self.seen = control.raft().leadership();
        let (Leadership { term, leader }, status) = (self.seen, control.raft().status());
        if status.state == NodeState::Stopped {
            return Ok(Next::Done);
        }
        let Some(id) = leader else { return Ok(Next::Idle) };
        let last = self.node.last_leader_term.swap(term, Ordering::Relaxed);
        // The first leader that a node hears of may have been elected long ago.
        if let Some(leader) = status.members.into_iter().find(|one| one.id == id)
            && ![0, term].contains(&last)
        {
            let election =
                Election { at: format_time(control.now()), term, leader: leader.info.name };
            self.node.cluster_monitor.record_election(election);
        }
        Ok(Next::Idle)
    }

    async fn event(&mut self, control: &Control) {
        control.raft().wait_leadership_change(self.seen).await;
    }
}
