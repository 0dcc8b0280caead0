//! The status of a node and its cluster, as `conclave cluster status` shows it.

use std::time::Duration;

use conclave_raft::status::NodeState;

use super::change::NO_KEYRING;
use crate::admin::protocol;
use crate::jobs;
use crate::running_node::RunningNode;

pub(super) fn status(node: &RunningNode) -> protocol::AdminStatus {
    let status = node.core.raft.status();
    let protocols = node.core.raft.protocol_versions();
    let counters = node.core.log.counters();
    let leads = status.state == NodeState::Leader;
    let mut disks = if leads {
        jobs::cluster_disk_space(node).members
    } else {
        node.core.peer_service.cluster_disk_space().members
    };
    disks.insert(status.node_id, node.app.storage_status().disk);
    let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    protocol::AdminStatus {
        cluster_id: node.identity.cluster_id.clone(),
        node_id: status.node_id,
        name: node.identity.name.clone(),
        part: if node.core.raft.is_removed() { "removed" } else { status.state.as_str() }
            .to_owned(),
        term: status.term,
        leader: status.reachable_leader(),
        last_log: status.last_log.unwrap_or(0),
        committed: status.committed.unwrap_or(0),
        applied: status.applied.unwrap_or(0),
        snapshot: status.snapshot.unwrap_or(0),
        age_ms: status.staleness.map(millis),
        sealed: node.core.keys.cipher().is_none(),
        sealed_reason: node.core.keys.cipher().is_none().then(|| NO_KEYRING.to_owned()),
        log_fsyncs: counters.syncs,
        log_bytes_written: counters.bytes,
        pid: std::process::id(),
        api_url: node.config().api.url.clone(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        rotations: node.rotations.status(),
        draining: node.app.is_draining(),
        level: node.core.state.read(|view| view.state.feature_level()),
        level_max: node.config().cluster.level_max,
        writes_refused: node.app.storage_status().writes_refused.clone(),
        remove_dead_after_s: node.config().cluster.remove_dead_after.map(|after| after.as_secs()),
        members: status
            .members
            .into_iter()
            .map(|member| protocol::MemberStatus {
                disk: disks.get(&member.id).copied(),
                seen: member_report(node, member.id),
                protocol: protocols.get(&member.id).copied(),
                id: member.id,
                name: member.info.name,
                role: member.info.role.into(),
                votes: member.voter,
                lag: member.lag,
                peer_address: member.info.peer_address,
                api_url: member.info.api_url,
            })
            .collect(),
    }
}

/// What this node knows about a member: about itself always, about others only as leader.
fn member_report(node: &RunningNode, member: u64) -> Option<protocol::MemberReport> {
    if member == node.identity.node_id {
        return Some(protocol::MemberReport {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            level: node.config().cluster.level_max,
            obstacle: node.app.unhealthy_reason().map(str::to_owned),
            silent_ms: 0,
        });
    }
    let health = node.member_monitor.member(member)?;
    let silent_ms = u64::try_from(health.silent_for().as_millis()).unwrap_or(u64::MAX);
    let about = health.status;
    Some(protocol::MemberReport {
        version: about.as_ref().map(|about| about.version.clone()).unwrap_or_default(),
        level: about.as_ref().map_or(0, |about| about.level),
        obstacle: about.and_then(|about| about.unhealthy_reason),
        silent_ms,
    })
}
