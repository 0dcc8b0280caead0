//! The operator's commands that rotate keys. Each is a single log entry that includes its audit record. The leader's
//! jobs derive all remaining work from the state, so it continues after a failover.

use std::time::Duration;

use conclave_api_core::credentials::signing_keys::new_signing_key;
use conclave_common::clock::{SystemClock, format_time};
use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::cluster_ca::{CLUSTER_CA, CertificateOrigin};
use conclave_domain::command::Command;
use conclave_domain::digest::hex;
use conclave_domain::id::AccountName;
use conclave_domain::keys::KeyCommand;
use conclave_domain::records::SigningKey;
use conclave_domain::state::State;
use conclave_domain::time::Clock;
use conclave_raft::status::NodeState;
use tokio::task::block_in_place;
use tokio::time::{Instant, sleep};

use super::change::{CHANGE_DEADLINE, CHANGE_POLL_INTERVAL};
use crate::admin::protocol::{KeysStatus, RecoveryStatus, Response};
use crate::audit::events::{self, ClusterAuditEvent};
use crate::cluster_ca::plan;
use crate::keys::{KeySet, exposure};
use crate::running_node::RunningNode;
use crate::running_node::peer_client::certificate_reports;

const REPORT_DEADLINE: Duration = Duration::from_secs(2);

pub(super) async fn rotate_data_key(node: &RunningNode) -> Result<Response, Failure> {
    let (_, keys) = begin(node).await?;
    let keyring = keys.rotate_data_key()?;
    let generation = keyring.generation;
    let subject = vec![("generation", generation.to_string())];
    let event = event("rotate-data-key", "rotated the data key", subject);
    commit(node, Command::InstallKeyring { keyring }, event).await?;
    tracing::info!(generation, "keys.rotate");
    status(node).await
}

pub(super) async fn rotate_root_key(node: &RunningNode) -> Result<Response, Failure> {
    let (state, keys) = begin(node).await?;
    let (root, next) = keys.rotate_root(&state)?;
    let event = event("rotate-root-key", "rotated the root key", describe(&next));
    commit(node, Command::Keys(KeyCommand::RotateRoot(root)), event).await?;
    status(node).await
}

pub(super) async fn rotate_token_keys(
    node: &RunningNode,
    account: Option<&str>,
) -> Result<Response, Failure> {
    let (state, keys) = begin(node).await?;
    let only = account.map(|name| find_account(node, name)).transpose()?;
    let signing_keys = new_signing_keys(&state, &keys, only.as_ref())?;
    let subject = account.map(|name| ("account", name.to_owned())).into_iter().collect();
    let event = event("rotate-token-keys", "rotated the token-signing keys", subject);
    commit(node, Command::Keys(KeyCommand::RotateSigningKeys(signing_keys)), event).await?;
    status(node).await
}

pub(super) async fn rotate_all(node: &RunningNode, approved: &[u64]) -> Result<Response, Failure> {
    let (state, keys) = begin(node).await?;
    if let Some((_, member)) = state.cluster_members().iter().find(|(id, _)| !approved.contains(id))
    {
        let text = format!(
            "{} has just joined the cluster; check the members, and run the command again",
            member.name
        );
        return Err(Failure::new(Exit::Refused, text));
    }
    let (root, next) = keys.rotate_root(&state)?;
    let signing_keys = new_signing_keys(&state, &next, None)?;
    let exposed = block_in_place(|| exposure::marks(&state, &keys, SystemClock.now()))?;
    let event = event("rotate-all-keys", "rotated all keys", describe(&next));
    commit(node, Command::Keys(KeyCommand::RotateAll { root, signing_keys, exposed }), event)
        .await?;
    status(node).await
}

pub(super) async fn status(node: &RunningNode) -> Result<Response, Failure> {
    let keys = node.core.keys.current()?;
    let generation = keys.keyring.generation();
    Ok(Response::Keys(Box::new(KeysStatus {
        unseal: node.config().unseal.to_string(),
        master_key: node.master_key().id(),
        root_key: keys.root.id(),
        generation,
        generations: keys.keyring.generations(),
        resealing: node.core.raft.is_leader().then(|| node.reseal_progress.status(generation)),
        audit_key: hex(&keys.audit_keys.current),
        recovery: recovery_status(node).await,
    })))
}

async fn recovery_status(node: &RunningNode) -> Option<RecoveryStatus> {
    let state = node.core.state.read(|view| view.state.clone());
    let compromise = state.compromise()?;
    let mut waiting_for = Vec::new();
    if compromise.completed_at.is_none() {
        let reports = certificate_reports(node, REPORT_DEADLINE).await;
        waiting_for
            .extend(plan::members_behind(&state, &reports).map(|member| member.name.clone()));
    }
    let ca = state.newest_certificate(CLUSTER_CA);
    Some(RecoveryStatus {
        started_at: format_time(compromise.at),
        completed_at: compromise.completed_at.map(format_time),
        old_certificates: plan::exposed_certificates(&state).map(ToString::to_string).collect(),
        waiting_for,
        external_ca: ca.is_some_and(|(_, ca)| ca.certificate.origin == CertificateOrigin::Imported),
    })
}

/// Returns the newest state of the cluster and its keys, waiting through an election if necessary.
pub(super) async fn begin(node: &RunningNode) -> Result<(State, KeySet), Failure> {
    if node.core.raft.status().state == NodeState::Follower {
        let text = "this node is a follower and cannot rotate keys: run the command on a voter";
        return Err(Failure::new(Exit::Refused, text));
    }
    let deadline = Instant::now() + CHANGE_DEADLINE;
    while let Err(error) = node.core.raft.read_barrier().await {
        if Instant::now() >= deadline {
            return Err(error).context(Exit::Unavailable, "no keys were changed");
        }
        sleep(CHANGE_POLL_INTERVAL).await;
    }
    Ok((node.core.state.read(|view| view.state.clone()), node.core.keys.current()?))
}

/// Commits a command together with its audit record, and waits until this node has applied it.
pub(super) async fn commit(
    node: &RunningNode,
    command: Command,
    event: ClusterAuditEvent,
) -> Result<(), Failure> {
    let index = events::commit(&node.core.control, command, event).await?;
    let applied = node.core.raft.wait_applied(index, CHANGE_DEADLINE).await;
    applied
        .map(drop)
        .context(Exit::Unavailable, "the change is committed, but has not reached this node yet")
}

fn new_signing_keys(
    state: &State,
    keys: &KeySet,
    only: Option<&AccountName>,
) -> Result<Vec<(AccountName, SigningKey)>, Failure> {
    let accounts = state
        .accounts()
        .map(|(name, _)| name.clone())
        .filter(|name| only.is_none_or(|only| name == only));
    let cipher = keys.cipher();
    let generate = |account| {
        let key = new_signing_key(&cipher, &account)
            .context(Exit::Fault, "cannot generate a token-signing key")?;
        Ok((account, key))
    };
    block_in_place(|| accounts.map(generate).collect())
}

fn describe(keys: &KeySet) -> Vec<(&'static str, String)> {
    vec![("root-key", keys.root.id()), ("audit-key", hex(&keys.audit_keys.current))]
}

pub(super) fn find_account(node: &RunningNode, name: &str) -> Result<AccountName, Failure> {
    let exists =
        |account: &AccountName| node.core.state.read(|view| view.state.account(account).is_some());
    AccountName::new(name).ok().filter(exists).ok_or_else(|| {
        Failure::new(
            Exit::NotFound,
            format!("account {name} not found; see `conclave account list`"),
        )
    })
}

pub(super) fn event(
    operation: &'static str,
    action: &str,
    subject: Vec<(&'static str, String)>,
) -> ClusterAuditEvent {
    let message = format!("the operator {action}");
    ClusterAuditEvent { operation, subject, client_ip: String::new(), message, error: None }
}
