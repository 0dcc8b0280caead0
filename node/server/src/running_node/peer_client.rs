//! Calls to other nodes besides consensus. The other side is [`crate::cluster::peer_service`].

use std::time::Duration;

use conclave_common::clock::SystemClock;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::model::command::{Actor, Command, Envelope, codec};
use conclave_domain::model::records::RequestId;
use conclave_domain::types::time::Clock;
use conclave_raft::{CallError, RaftHandle};

use crate::cluster::audit_groups::Urgency;
use crate::cluster::certificates;
use crate::cluster::peer_service::{
    PeerStatus, SERVICE_AUDIT, SERVICE_AUDIT_GROUPED, SERVICE_STATUS, SERVICE_TRANSFER, decode_u64,
};
use crate::cluster_ca::inventory::{CertificateReport, REPORT_TTL, ReportSnapshot};
use crate::data_dir::disk_space::ClusterDiskSpace;
use crate::running_node::RunningNode;

/// Asks `leader` to transfer leadership to `target`, or to any voter; returns the new leader.
///
/// # Errors
/// When the leader does not respond, or the transfer fails.
pub async fn request_transfer(
    raft: &RaftHandle,
    leader: u64,
    target: Option<u64>,
    within: Duration,
) -> Result<u64, Failure> {
    let body = target.unwrap_or(0).to_be_bytes().to_vec();
    let answer = raft
        .call(leader, SERVICE_TRANSFER, body, within)
        .await
        .context(Exit::Unavailable, "leadership transfer")?;
    decode_u64(&answer).ok_or_else(|| {
        Failure::new(Exit::Failed, "invalid response from the leader: not a node ID")
    })
}

/// Sends a batch of this node's audit records to `leader`; returns the number of this node's last
/// record in the chain.
///
/// # Errors
/// When the leader does not respond, or refuses.
pub(crate) async fn send_audit(
    raft: &RaftHandle,
    leader: u64,
    batch: Command,
    urgency: Urgency,
    within: Duration,
) -> Result<u64, Failure> {
    // The leader writes its own envelope and uses only the body of this one.
    let envelope = Envelope {
        request_id: RequestId([0; 16]),
        actor: Actor::Node,
        at: SystemClock.now(),
        client_ip: String::new(),
        body: batch,
    };
    let service = match urgency {
        Urgency::Immediate => SERVICE_AUDIT,
        Urgency::NextGroup => SERVICE_AUDIT_GROUPED,
    };
    let answer = raft
        .call(leader, service, codec::encode(&envelope), within)
        .await
        .context(Exit::Unavailable, "audit records")?;
    decode_u64(&answer)
        .ok_or_else(|| Failure::new(Exit::Failed, "invalid response from the leader: not a number"))
}

/// Asks a member for its status, and sends it the disk space of all members.
///
/// # Errors
/// When it does not respond.
pub async fn fetch_status(
    raft: &RaftHandle,
    member: u64,
    disks: &ClusterDiskSpace,
    within: Duration,
) -> Result<PeerStatus, CallError> {
    // Versions that do not know the body ignore it.
    let body = serde_json::to_vec(disks).unwrap_or_default();
    let answer = raft.call(member, SERVICE_STATUS, body, within).await?;
    serde_json::from_slice(&answer).map_err(|error| CallError::Malformed {
        peer: format!("node {member}"),
        reason: error.to_string(),
    })
}

/// What all members have loaded; without a leader, what this node knows itself.
pub async fn certificate_reports(node: &RunningNode, within: Duration) -> ReportSnapshot {
    let report = node.loaded_certificates.load().as_deref().map(CertificateReport::from);
    let Some(report) = report else { return ReportSnapshot::default() };
    let reports = certificates::report(
        &node.core.control,
        &node.core.certificate_reports,
        &report,
        false,
        within,
    )
    .await;
    reports.unwrap_or_else(|_| node.core.certificate_reports.snapshot(REPORT_TTL))
}
