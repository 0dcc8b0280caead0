//! Watches disk space: this node's own, and on the leader that of all voters. Client writes are
//! refused before disks are full, so that reads and logins, which write audit records, work for
//! longer.
//!
//! Writes need a majority of voters with enough space. A leader that is low on space transfers
//! leadership. A full node catches up once it has space again.

use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use conclave_api_core::disk_space::{DiskSpace, StorageStatus};
use conclave_common::exit::{Context, Exit, Failure};
use conclave_control::{Control, Job, Next, Scope, Spec};
use conclave_raft::node::status::{NodeState, NodeStatus};
use metrics::gauge;

use crate::process::metrics::{DISK_FREE, DISK_RESERVE, WRITES_REFUSED};
use crate::running_node::RunningNode;

/// How often the disk is checked.
const EVERY: Duration = Duration::from_millis(500);
/// A voter that has been silent for longer does not count as reachable.
const SILENT_MAX: Duration = Duration::from_secs(5);

/// A voter and its disk.
#[derive(Debug, Clone)]
struct VoterDisk {
    id: u64,
    name: String,
    /// None if it has not reported it.
    disk: Option<DiskSpace>,
    /// Whether it has responded recently.
    is_reachable: bool,
    /// Whether it can become leader.
    can_lead: bool,
    is_witness: bool,
}

impl VoterDisk {
    fn is_low(&self) -> bool {
        self.disk.is_some_and(|disk| disk.is_low)
    }
}

pub(super) struct WatchDiskSpace(pub(super) Arc<RunningNode>);

impl Job for WatchDiskSpace {
    // The leader's part is not a job of its own, because a leader with a full disk may never pass a barrier.
    const SPEC: Spec = Spec::new(
        "disk-space",
        Scope::Member,
        "Check the file system of the member's data directory.",
    )
    .every(EVERY)
    .retry(EVERY, EVERY)
    .serves_requests();

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        let node = self.0.clone();
        let disk = control.blocking(move || {
            let mut reserve = node.disk_reserve.lock().unwrap_or_else(PoisonError::into_inner);
            let disk = reserve.adjust().context(Exit::Failed, "cannot check the disk space")?;
            Ok((disk, reserve.lacks_inodes()))
        });
        let (disk, lacks_inodes) = disk.await?;
        self.0.core.peer_service.lacks_inodes.store(lacks_inodes, Ordering::Relaxed);
        apply(&self.0, disk).await;
        Ok(Next::Idle)
    }
}

async fn apply(node: &RunningNode, disk: DiskSpace) {
    node.core.raft.set_disk_full(disk.is_used_up);
    node.spool.pause(disk.is_used_up);
    let before = node.app.storage_status();
    let status = node.core.raft.status();
    let writes_refused = if status.state == NodeState::Leader {
        let voters = voters(node, &status, disk);
        if let Some(target) = transfer_target(&voters, status.node_id) {
            node.core
                .control
                .transfer_leadership(Some(target), "the disk of this node is nearly full")
                .await;
        }
        write_refusal(&voters, status.node_id)
    } else {
        node.core.peer_service.cluster_disk_space().writes_refused
    };
    if before.writes_refused.is_some() != writes_refused.is_some() {
        if let Some(reason) = &writes_refused {
            tracing::warn!(why = reason, "writes.refused");
        } else {
            tracing::info!("writes.taken: writes are accepted again");
        }
    }
    if before.disk.as_str() != disk.as_str() {
        let DiskSpace { free_bytes, reserve_bytes, .. } = disk;
        tracing::warn!(is = disk.as_str(), free_bytes, reserve_bytes, "disk.room");
    }
    publish_metrics(disk, writes_refused.is_some());
    node.app.set_storage_status(StorageStatus { disk, writes_refused });
}

#[expect(
    clippy::cast_precision_loss,
    reason = "gauges are floats; bytes of disks stay far below 2^53"
)]
fn publish_metrics(disk: DiskSpace, are_refused: bool) {
    gauge!(DISK_FREE).set(disk.free_bytes as f64);
    gauge!(DISK_RESERVE).set(disk.reserve_bytes as f64);
    gauge!(WRITES_REFUSED).set(f64::from(u8::from(are_refused)));
}

fn voters(node: &RunningNode, status: &NodeStatus, own: DiskSpace) -> Vec<VoterDisk> {
    let voters = status.members.iter().filter(|member| member.voter);
    let voters = voters.map(|member| {
        let (id, name) = (member.id, member.info.name.clone());
        if id == status.node_id {
            let (disk, is_witness) = (Some(own), !node.config().cluster.leads);
            return VoterDisk { id, name, disk, is_reachable: true, can_lead: true, is_witness };
        }
        let health = node.member_monitor.member(id);
        let is_there = health.as_ref().is_none_or(|known| known.silent_for() < SILENT_MAX);
        let about = health.and_then(|known| known.status);
        let is_fit =
            is_there && about.as_ref().is_some_and(|about| about.unhealthy_reason.is_none());
        VoterDisk {
            id,
            name,
            is_witness: about.as_ref().is_some_and(|about| about.is_witness),
            disk: about.and_then(|about| about.disk),
            is_reachable: is_there,
            can_lead: is_fit,
        }
    });
    voters.collect()
}

/// Why writes are refused while `leader` leads; none if they are accepted.
fn write_refusal(voters: &[VoterDisk], leader: u64) -> Option<String> {
    let low: Vec<&VoterDisk> = voters.iter().filter(|voter| voter.is_low()).collect();
    let with_room = voters.iter().filter(|voter| voter.is_reachable && !voter.is_low()).count();
    let has_majority = with_room > voters.len() / 2;
    // It transfers leadership. Until then, its reserve is enough for new writes.
    let leader_copes = low
        .iter()
        .filter(|voter| voter.id == leader)
        .all(|voter| voter.disk.is_some_and(|disk| disk.free_bytes >= disk.reserve_bytes / 8));
    if low.is_empty() || has_majority && leader_copes {
        return None;
    }
    let names: Vec<&str> = low.iter().map(|voter| voter.name.as_str()).collect();
    let (disks, are) = if names.len() == 1 { ("disk", "is") } else { ("disks", "are") };
    let names = names.join(", ");
    Some(format!(
        "the {disks} of {names} {are} nearly full: writes are refused until space is freed; \
         reads still work"
    ))
}

/// Who should lead instead of a leader whose disk is nearly full.
fn transfer_target(voters: &[VoterDisk], leader: u64) -> Option<u64> {
    if !voters.iter().any(|voter| voter.id == leader && voter.is_low()) {
        return None;
    }
    let with_room = voters.iter().filter(|voter| voter.can_lead).filter_map(|voter| {
        let disk = voter.disk.filter(|disk| !disk.is_low)?;
        Some((!voter.is_witness, disk.free_bytes, voter.id))
    });
    with_room.max().map(|(_, _, id)| id)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Voters by their free bytes; below 100 is low.
    fn voters(free: &[u64]) -> Vec<VoterDisk> {
        let voter = |(id, free): (u64, &u64)| VoterDisk {
            id,
            name: format!("n{id}"),
            disk: Some(DiskSpace {
                free_bytes: *free,
                reserve_bytes: 100,
                is_low: *free < 100,
                is_used_up: *free < 6,
            }),
            is_reachable: true,
            can_lead: true,
            is_witness: false,
        };
        (1..).zip(free).map(voter).collect()
    }

    #[test]
    fn writes_are_refused_when_no_majority_has_disk_space() {
        assert_eq!(write_refusal(&voters(&[500, 500, 500]), 1), None);
        assert_eq!(
            write_refusal(&voters(&[500, 500, 0]), 1),
            None,
            "one full standby does not matter"
        );
        let reason = write_refusal(&voters(&[500, 50, 0]), 1).unwrap();
        assert!(reason.contains("n2, n3 are nearly full"), "{reason}");
        let mut one_away = voters(&[500, 50, 500]);
        one_away[2].is_reachable = false;
        assert!(write_refusal(&one_away, 1).is_some(), "only one voter with space is reachable");
        let reason = write_refusal(&voters(&[99]), 1).unwrap();
        assert!(reason.contains("of n1 is nearly full"), "{reason}");
    }

    #[test]
    fn leader_low_on_disk_transfers_to_the_voter_with_most_free_space() {
        assert_eq!(transfer_target(&voters(&[500, 500, 500]), 1), None);
        assert_eq!(transfer_target(&voters(&[99, 200, 300]), 1), Some(3));
        assert_eq!(
            write_refusal(&voters(&[99, 200, 300]), 1),
            None,
            "the reserve is enough until the transfer"
        );
        assert!(
            write_refusal(&voters(&[11, 200, 300]), 1).is_some(),
            "nobody has taken over leadership"
        );
        assert_eq!(transfer_target(&voters(&[99, 50]), 1), None);
        assert_eq!(transfer_target(&voters(&[200, 50]), 1), None);
    }
}
