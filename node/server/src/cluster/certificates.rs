//! Installs certificates in the cluster's state, and tells the leader which ones this node has loaded.

use std::time::Duration;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_control::Control;
use conclave_domain::model::command::Command;
use conclave_raft::ServiceError;
use conclave_storage::seal::Cipher;
use serde::{Deserialize, Serialize};

use crate::cluster_ca::inventory::{
    CertificateReport, CertificateReports, REPORT_TTL, ReportSnapshot,
};
use crate::cluster_ca::issuer::NewCertificate;

/// Tells the leader which certificates the caller has loaded. Body: a [`CertificateReport`], JSON.
/// Response: the reports of all members ([`ReportSnapshot`]), JSON.
pub const SERVICE_CERTIFICATES: u8 = 5;

#[derive(Serialize, Deserialize)]
struct ReportRequest {
    #[serde(flatten)]
    report: CertificateReport,
    /// Whether the caller does not need the other reports, which are long in large clusters.
    #[serde(default)]
    brief: bool,
}

pub(crate) async fn install(
    control: &Control,
    cipher: &Cipher,
    issued: &[NewCertificate],
) -> Result<(), Failure> {
    control.commit(installation(cipher, issued)?).await?;
    Ok(())
}

pub(crate) fn installation(cipher: &Cipher, issued: &[NewCertificate]) -> Result<Command, Failure> {
    let sealed = issued.iter().map(|certificate| certificate.seal(cipher));
    let certificates = sealed.collect::<Result<_, _>>().context(Exit::Failed, "issue")?;
    Ok(Command::InstallCertificates { certificates })
}

/// Reports to the leader what this node has loaded; returns the reports of all members.
pub(crate) async fn report(
    control: &Control,
    reports: &CertificateReports,
    report: &CertificateReport,
    brief: bool,
    within: Duration,
) -> Result<ReportSnapshot, Failure> {
    let leader = control.raft().leader();
    let leader = leader.ok_or_else(|| Failure::new(Exit::Unavailable, "there is no leader"))?;
    let now = control.clock().local_time();
    let report = report.with_clock(now);
    if leader == control.node_id() {
        reports.record(leader, report, now);
        return Ok(reports.snapshot(REPORT_TTL));
    }
    let body =
        serde_json::to_vec(&ReportRequest { report, brief }).context(Exit::Failed, "report")?;
    let response = control.raft().call(leader, SERVICE_CERTIFICATES, body, within).await;
    serde_json::from_slice(&response.context(Exit::Unavailable, "report")?)
        .context(Exit::Failed, "response to a report")
}

/// Responds to a call of the kind [`SERVICE_CERTIFICATES`].
pub fn receive_report(
    control: &Control,
    reports: &CertificateReports,
    from: u64,
    body: &[u8],
) -> Result<Vec<u8>, ServiceError> {
    let refuse = |error: serde_json::Error| ServiceError(error.to_string());
    let ReportRequest { report, brief } = serde_json::from_slice(body).map_err(refuse)?;
    reports.record(from, report, control.clock().local_time());
    let all = if brief { ReportSnapshot::default() } else { reports.snapshot(REPORT_TTL) };
    serde_json::to_vec(&all).map_err(refuse)
}
