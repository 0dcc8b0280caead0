//! Commits the commands of CAs, waits for the other members to apply them, and seals keys.

use std::sync::Arc;
use std::time::Duration;

use conclave_api_core::audit::{Outcome, Record, Severity};
use conclave_api_core::pki::port::{CaCaller, CaError};
use conclave_common::exit::Exit;
use conclave_control::{Change, ChangeError};
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::feature_level;
use conclave_domain::model::pki::certificate_command::CertificateCommand;
use conclave_domain::model::pki::command::CaCommand;
use conclave_domain::model::records::Sealed;
use conclave_domain::types::time::Timestamp;
use conclave_storage::seal::{Cipher, Secret};
use conclave_x509::{PrivateKey, file};
use futures::future::join_all;
use tokio::time::{sleep, timeout};

use super::error::failed;
use crate::port::Node;

/// How long to wait for members to apply an entry.
const APPLY_MAX: Duration = Duration::from_secs(3);

/// Proposes a command for a caller, or for the cluster itself. Returns its log index.
pub(crate) async fn submit(
    node: &Node,
    caller: Option<&CaCaller>,
    command: CaCommand,
) -> Result<u64, CaError> {
    let command = Command::ServiceCa(command);
    let Some(CaCaller { role, groups, incarnation, client_ip }) = caller.cloned() else {
        return commit_change(node, command.into()).await;
    };
    let command = command.with_claims(groups, incarnation);
    commit_change(node, Change::from(command).by(Actor::Role(role), client_ip)).await
}

/// Commits a command that deletes what has expired at the retention time.
pub(crate) async fn commit_deletion(
    node: &Node,
    command: CaCommand,
    at: Timestamp,
) -> Result<(), CaError> {
    commit_change(node, Change::from(Command::ServiceCa(command)).at(at)).await.map(drop)
}

async fn commit_change(node: &Node, change: Change) -> Result<u64, CaError> {
    match node.control().commit(change).await {
        Ok((index, _)) => Ok(index),
        Err(ChangeError::Rejected(rejection)) => Err(CaError::Rejected(rejection)),
        Err(ChangeError::Failed(failure)) if failure.exit == Exit::Refused => Err(
            CaError::Unavailable("this node is read-only: send the request to a voter".to_owned()),
        ),
        Err(ChangeError::Failed(failure)) => Err(CaError::Unavailable(failure.message)),
    }
}

/// As [`submit`], but fails unless this node has applied the command.
pub(crate) async fn commit(
    node: &Node,
    caller: Option<&CaCaller>,
    command: CaCommand,
) -> Result<u64, CaError> {
    let index = submit(node, caller, command).await?;
    let applied = node.control().raft().wait_applied(index, Duration::ZERO).await;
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
    node: &Node,
    command: CaCommand,
    action: Action,
) -> Result<(), CaError> {
    let records = vec![Record {
        at: node.now(),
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
    commit_change(node, Change::from(Command::ServiceCa(command)).audited(records)).await.map(drop)
}

/// Waits for a few seconds at most, until every member that responds has applied an entry.
pub(super) async fn wait_for_members(node: &Node, index: u64) {
    let waits = other_members(node).into_iter().map(|(id, _)| async move {
        while node.applied_by(id).await.is_some_and(|applied| applied < index) {
            sleep(Duration::from_millis(20)).await;
        }
    });
    let _all_or_late = timeout(APPLY_MAX, join_all(waits)).await;
}

/// The names of the other members that have not applied an entry, or do not respond.
pub(crate) async fn members_behind(node: &Node, index: u64) -> Vec<String> {
    let checks = other_members(node).into_iter().map(|(id, name)| async move {
        node.applied_by(id).await.is_none_or(|applied| applied < index).then_some(name)
    });
    join_all(checks).await.into_iter().flatten().collect()
}

fn other_members(node: &Node) -> Vec<(u64, String)> {
    node.state().read(|view| {
        let others =
            view.state.cluster_members().iter().filter(|(id, _)| **id != node.control().node_id());
        others.map(|(id, member)| (*id, member.name.clone())).collect()
    })
}

/// Refuses to use declared CAs before all members support them.
pub(super) fn check_level(node: &Node) -> Result<(), CaError> {
    if node.state().read(|view| view.state.feature_level()) >= feature_level::CERTIFICATE_SERVICE {
        return Ok(());
    }
    let text =
        "not all members of the cluster support this feature yet: see `conclave cluster status`";
    Err(CaError::Unavailable(text.to_owned()))
}

pub(super) fn cipher_of(node: &Node) -> Result<Arc<Cipher>, CaError> {
    node.cipher().ok_or_else(|| CaError::Unavailable("this node is sealed".to_owned()))
}

/// Encrypts a private key in PEM for the state.
pub(super) fn seal_key(node: &Node, label: &str, pem: &str) -> Result<Sealed, CaError> {
    cipher_of(node)?.seal_labelled(label, &Secret::new(pem.as_bytes().to_vec())).map_err(failed)
}

/// Decrypts what [`seal_key`] has encrypted.
pub(super) fn open_key(node: &Node, label: &str, sealed: &Sealed) -> Result<PrivateKey, CaError> {
    let pem = cipher_of(node)?.open_labelled(label, sealed).map_err(failed)?;
    file::private_key(pem.expose_secret())
        .map_err(|error| failed(format!("the {label} cannot be read: {error}")))
}
