//! Probes the members that do not respond, for [`crate::cluster::diagnosis`]. The leader probes all of them, and a node
//! without a leader probes the voters.

use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::Failure;
use conclave_control::{Control, Job, Next, Scope, Spec};
use conclave_raft::{MemberStatus, NodeState, NodeStatus};
use futures::future::join_all;

use crate::cluster::api_probe::probe;
use crate::cluster::diagnosis::{Finding, SERVICE_REACH};
use crate::cluster::peer_service::REACH_DEADLINE;
use crate::running_node::RunningNode;

/// Less than the time after which a member counts as unreachable, so that the reason is often known by then.
const SUSPECT_AFTER: Duration = Duration::from_secs(1);

pub(super) struct Diagnosis(pub(super) Arc<RunningNode>);

impl Job for Diagnosis {
    const SPEC: Spec =
        Spec::new("diagnosis", Scope::Member, "Restart the member.").every(Duration::from_secs(2));

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        let (node, status) = (&*self.0, &control.raft().status());
        let suspects = status.members.iter().filter(|member| is_suspect(status, member));
        let suspects = suspects.filter(|_| !control.raft().is_removed());
        let probes =
            suspects.map(|one| async move { Some((one.id, examine(node, status, one).await?)) });
        let findings = join_all(probes).await.into_iter().flatten().collect();
        node.core.peer_service.diagnoses.set_findings(findings);
        Ok(Next::Idle)
    }
}

fn is_suspect(status: &NodeStatus, member: &MemberStatus) -> bool {
    if member.id == status.node_id {
        false
    } else if status.state == NodeState::Leader {
        member.silent_for.is_none_or(|silence| silence > SUSPECT_AFTER)
    } else {
        member.voter && status.reachable_leader().is_none()
    }
}

async fn examine(
    node: &RunningNode,
    status: &NodeStatus,
    member: &MemberStatus,
) -> Option<Finding> {
    let others = || status.members.iter().filter(|one| one.id != member.id);
    let witnesses = others().filter(|one| one.voter && one.id != status.node_id);
    let questions = witnesses.map(|witness| async move {
        let body = member.id.to_be_bytes().to_vec();
        let reply = node.core.raft.call(witness.id, SERVICE_REACH, body, 2 * REACH_DEADLINE).await;
        (reply.ok()? == [1]).then(|| Finding::ReachedBy(witness.info.name.clone()))
    });
    // A URL that several members have is that of a load balancer.
    let is_own_url = others().all(|one| one.info.api_url != member.info.api_url);
    let api = async { if is_own_url { probe(&member.info.api_url).await } else { None } };
    let (replies, api) = tokio::join!(join_all(questions), api);
    let finding = replies.into_iter().flatten().next().or(api.map(Finding::Api))?;
    // Last, because the member may have started meanwhile.
    (!node.core.peer_service.can_reach(member.id).await).then_some(finding)
}
