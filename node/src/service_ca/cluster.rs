//! What service CAs need from the cluster: its log, its keyring, its clock, and the progress of its members.

use std::sync::Arc;
use std::time::Duration;

use conclave_api_core::audit::{Outcome, Record, Severity, with_audit};
use conclave_api_core::pki::port::{CaCaller, CaError};
use conclave_api_core::ports::{NodeHealth, SERVICE_HEALTH};
use conclave_domain::command::{Actor, Command};
use conclave_domain::feature_level;
use conclave_domain::pki::certificate_command::CertificateCommand;
use conclave_domain::pki::command::CaCommand;
use conclave_domain::records::Sealed;
use conclave_domain::time::{Clock, Timestamp};
use conclave_storage::seal::{Cipher, Secret};
use conclave_x509::{PrivateKey, file};
use futures::future::join_all;
use serde_json::Value;
use tokio::time::{sleep, timeout};

use super::error::failed;
use crate::certificates::inventory::REPORT_TTL;
use crate::clock::SystemClock;
use crate::exit::Exit;
use crate::propose::{ProposalFailure, propose_at};
use crate::running_node::RunningNode;

/// How long to wait for members to apply an entry.
const APPLY_MAX: Duration = Duration::from_secs(3);

/// Proposes a command for a caller, or for the cluster itself. Returns its log index.
pub(crate) async fn submit(
    node: &RunningNode,
    caller: Option<&CaCaller>,
    command: CaCommand,
) -> Result<u64, CaError> {
    let command = Command::ServiceCa(command);
    let Some(CaCaller { role, groups, client_ip }) = caller.cloned() else {
        return propose(node, Actor::Node, String::new(), command).await;
    };
    let command = if groups.is_empty() {
        command
    } else {
        Command::AsMember { groups, command: Box::new(command) }
    };
    propose(node, Actor::Role(role), client_ip, command).await
}

/// As [`submit`], and waits until this node has applied the command.
pub(crate) async fn commit(
    node: &RunningNode,
    caller: Option<&CaCaller>,
    command: CaCommand,
) -> Result<u64, CaError> {
    let index = submit(node, caller, command).await?;
    let applied = node.core.raft.wait_applied(index, APPLY_MAX).await;
    applied.map(|_| index).map_err(|error| CaError::Unavailable(error.to_string()))
}

/// Wraps a command of the CAs that policy declares.
pub(crate) fn of_declared(command: CertificateCommand) -> CaCommand {
    CaCommand::Certificate(Box::new(command))
}

/// What the cluster does by itself, for the audit trail.
pub(crate) struct Action {
    pub(crate) operation: &'static str,
    pub(crate) subject: (&'static str, String),
    pub(crate) message: String,
}

/// Proposes a command of the cluster itself together with its audit record.
pub(crate) async fn submit_audited(
    node: &RunningNode,
    command: CaCommand,
    action: Action,
) -> Result<(), CaError> {
    let records = [Record {
        at: clock(node),
        request_id: String::new(),
        message_id: "certificate",
        operation: action.operation.into(),
        outcome: Outcome::Success,
        severity: Severity::Info,
        user: None,
        authenticator: None,
        service: None,
        subject: vec![(action.subject.0.into(), action.subject.1)],
        client_ip: String::new(),
        policy: None,
        message: action.message,
    }];
    let (command, is_recorded) =
        with_audit(&node.core.state, node.identity.node_id, &records, Command::ServiceCa(command));
    propose(node, Actor::Node, String::new(), command).await?;
    if !is_recorded && let Err(error) = node.spool.append(&records).await {
        tracing::error!(%error, "certificate.audit");
    }
    Ok(())
}

async fn propose(
    node: &RunningNode,
    actor: Actor,
    client_ip: String,
    command: Command,
) -> Result<u64, CaError> {
    match propose_at(&node.core.raft, &node.core.state, actor, client_ip, command).await {
        Ok((index, _)) => Ok(index),
        Err(ProposalFailure::Rejected(rejection)) => Err(CaError::Rejected(rejection)),
        Err(ProposalFailure::Failed(failure)) if failure.exit == Exit::Refused => {
            Err(CaError::Unavailable("this node is read-only: ask a voter".to_owned()))
        }
        Err(ProposalFailure::Failed(failure)) => Err(CaError::Unavailable(failure.message)),
    }
}

/// Waits for a few seconds at most, until every member that responds has applied an entry.
pub(super) async fn wait_for_members(node: &RunningNode, index: u64) {
    let waits = other_members(node).into_iter().map(|(id, _)| async move {
        while applied_by(node, id).await.is_some_and(|applied| applied < index) {
            sleep(Duration::from_millis(20)).await;
        }
    });
    let _all_or_late = timeout(APPLY_MAX, join_all(waits)).await;
}

/// The names of the other members that have not applied an entry, or do not respond.
pub(crate) async fn members_behind(node: &RunningNode, index: u64) -> Vec<String> {
    let checks = other_members(node).into_iter().map(|(id, name)| async move {
        applied_by(node, id).await.is_none_or(|applied| applied < index).then_some(name)
    });
    join_all(checks).await.into_iter().flatten().collect()
}

fn other_members(node: &RunningNode) -> Vec<(u64, String)> {
    node.core.state.read(|view| {
        let others =
            view.state.cluster_members().iter().filter(|(id, _)| **id != node.identity.node_id);
        others.map(|(id, member)| (*id, member.name.clone())).collect()
    })
}

/// The last entry that a member has applied; `None` if it does not respond.
async fn applied_by(node: &RunningNode, id: u64) -> Option<u64> {
    let answer = node.core.raft.call(id, SERVICE_HEALTH, Vec::new(), Duration::from_secs(1)).await;
    let health = NodeHealth::decode(&answer.ok()?)?;
    let document: Value = serde_json::from_slice(&health.document).ok()?;
    document["raft"]["applied_index"].as_u64()
}

/// The time by the median of the members' clocks, if this node knows them.
pub(crate) fn clock(node: &RunningNode) -> Timestamp {
    let ahead = node.core.certificate_reports.snapshot(REPORT_TTL).median_clock();
    Timestamp(SystemClock.now().0.saturating_add(ahead))
}

/// Refuses to use declared CAs before all members support them.
pub(super) fn check_level(node: &RunningNode) -> Result<(), CaError> {
    if node.core.state.read(|view| view.state.feature_level()) >= feature_level::CERTIFICATE_SERVICE
    {
        return Ok(());
    }
    let text = "not all members of the cluster support this yet: see `conclave cluster status`";
    Err(CaError::Unavailable(text.to_owned()))
}

pub(super) fn cipher_of(node: &RunningNode) -> Result<Arc<Cipher>, CaError> {
    node.core
        .cipher
        .load_full()
        .ok_or_else(|| CaError::Unavailable("this node is sealed".to_owned()))
}

/// Encrypts a private key in PEM for the state.
pub(super) fn seal_key(node: &RunningNode, label: &str, pem: &str) -> Result<Sealed, CaError> {
    cipher_of(node)?.seal_labelled(label, &Secret::new(pem.as_bytes().to_vec())).map_err(failed)
}

/// Decrypts what [`seal_key`] has encrypted.
pub(super) fn open_key(
    node: &RunningNode,
    label: &str,
    sealed: &Sealed,
) -> Result<PrivateKey, CaError> {
    let pem = cipher_of(node)?.open_labelled(label, sealed).map_err(failed)?;
    file::private_key(pem.expose_secret())
        .map_err(|error| failed(format!("the {label} cannot be read: {error}")))
}
