//! The operator's commands that rotate keys. Each is a single log entry that includes its audit record. The leader's
//! jobs derive all remaining work from the state, so it continues after a failover.

use super::call::{Call, Outcome, Perform};
use std::time::Duration;

use conclave_api_core::credentials::signing_keys::new_signing_key;
use conclave_common::clock::format_time;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::model::cluster_ca::{CLUSTER_CA, CertificateOrigin};
use conclave_domain::model::command::Command;
use conclave_domain::model::keys::KeyCommand;
use conclave_domain::model::records::SigningKey;
use conclave_domain::model::recovery_set::{RecoveryRecord, RecoverySet};
use conclave_domain::state::State;
use conclave_domain::types::digest::{hex, unhex};
use conclave_domain::types::id::AccountName;
use conclave_operations::results::{KeysStatus, RecoveryShares, RecoveryStatus};
use conclave_operations::{
    GetKeys, ReplaceRecoveryShares, RotateAllKeys, RotateDataKey, RotateRootKey, RotateTokenKeys,
};
use conclave_raft::node::status::NodeState;
use tokio::task::block_in_place;
use tokio::time::{Instant, sleep};

use super::change::{CHANGE_DEADLINE, CHANGE_POLL_INTERVAL};
use crate::cluster_ca::plan;
use crate::jobs::monitor::survey;
use crate::keys::{KeySet, exposure};
use crate::running_node::RunningNode;
use crate::running_node::peer_client::certificate_reports;

const REPORT_DEADLINE: Duration = Duration::from_secs(2);

impl Perform for RotateDataKey {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let node = call.node;
        let (_, keys) = begin(node).await?;
        let keyring = keys.rotate_data_key()?;
        let generation = keyring.generation;
        call.note("generation", generation.to_string());
        call.commit(Command::InstallKeyring { keyring }).await?;
        tracing::info!(generation, "keys.rotate");
        status(call).await
    }
}

impl Perform for RotateRootKey {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let node = call.node;
        let (state, keys) = begin(node).await?;
        let (root, next) = keys.rotate_root(&state)?;
        note_keys(call, &next);
        call.commit(Command::Keys(KeyCommand::RotateRoot(root))).await?;
        status(call).await
    }
}

impl Perform for RotateTokenKeys {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let node = call.node;
        let account = self.account.as_deref();
        let (state, keys) = begin(node).await?;
        let only = account.map(|name| find_account(node, name)).transpose()?;
        let signing_keys = new_signing_keys(&state, &keys, only.as_ref())?;
        call.commit(Command::Keys(KeyCommand::RotateSigningKeys(signing_keys))).await?;
        status(call).await
    }
}

impl Perform for RotateAllKeys {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let node = call.node;
        let approved = &self.members;
        let (state, keys) = begin(node).await?;
        if let Some((_, member)) =
            state.cluster_members().iter().find(|(id, _)| !approved.contains(id))
        {
            let text = format!(
                "{} has just joined the cluster; check the members, and run the command again",
                member.name
            );
            return Err(Failure::new(Exit::Refused, text));
        }
        if let Some(id) = state.recovery_set().map(RecoverySet::id)
            && self.recovery_set.as_ref() != Some(&id)
        {
            let text = format!(
                "the recovery shares have just been replaced by the set {id}; if you did not do that, \
                 create new shares before you run the command again"
            );
            return Err(Failure::new(Exit::Refused, text));
        }
        let (root, next) = keys.rotate_root(&state)?;
        let signing_keys = new_signing_keys(&state, &next, None)?;
        let exposed = block_in_place(|| exposure::marks(&state, &keys, node.core.control.now()))?;
        note_keys(call, &next);
        call.commit(Command::Keys(KeyCommand::RotateAll { root, signing_keys, exposed })).await?;
        status(call).await
    }
}

impl Perform for ReplaceRecoveryShares {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let invalid = || Failure::new(Exit::Usage, "the set of recovery shares is invalid");
        let set = RecoverySet::from_hex(&self.set).ok_or_else(invalid)?;
        let authentication_key = unhex(self.authentication_key.expose()).ok_or_else(invalid)?;
        call.note("set", set.id());
        call.note("shares", set.digests.len().to_string());
        call.note("threshold", set.threshold.to_string());
        begin(call.node).await?;
        let record = RecoveryRecord { set, authentication_key };
        call.commit(Command::Keys(KeyCommand::ReplaceRecoverySet(record))).await?;
        status(call).await
    }
}

impl Perform for GetKeys {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        status(call).await
    }
}

pub(super) async fn status(call: &Call<'_>) -> Result<KeysStatus, Failure> {
    let node = call.node;
    let mut unseal = node.config().unseal.to_string();
    let mut kms_key = node.dir.seal_config().ok().and_then(|one| Some(one.wrapped()?.key.clone()));
    if call.only_account().is_some() {
        kms_key = None;
        // Only the method, without the place of its secret.
        unseal.truncate(unseal.find(':').unwrap_or(0));
    }
    let keys = node.core.keys.current()?;
    let generation = keys.keyring.generation();
    Ok(KeysStatus {
        unseal,
        kms_key,
        master_key: node.master_key().id(),
        root_key: keys.root.id(),
        generation,
        generations: keys.keyring.generations(),
        resealing: node.core.raft.is_leader().then(|| node.reseal_progress.status(generation)),
        audit_key: hex(&keys.audit_keys.current),
        recovery: recovery_status(node).await,
        recovery_shares: recovery_shares(node).await,
    })
}

async fn recovery_shares(node: &RunningNode) -> Option<RecoveryShares> {
    let state = node.core.state.read(|view| view.state.clone());
    let set = state.recovery_set()?;
    let (id, observations) = (set.id(), survey(node, &node.core.raft.status()).await);
    let (mut uncovered, mut exposed) = (Vec::new(), Vec::new());
    for (number, member) in state.cluster_members() {
        let coverage = observations.get(number).and_then(|seen| seen.coverage.as_ref());
        if coverage.is_none_or(|own| own.set != id) {
            uncovered.push(member.name.clone());
        }
        if coverage.is_some_and(|own| own.exposed || own.set != id) {
            exposed.push(member.name.clone());
        }
    }
    let (shares, threshold) = (set.digests.len(), set.threshold);
    Some(RecoveryShares { id, shares, threshold, set: set.to_hex(), uncovered, exposed })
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
    node.core.control.refuse_if_leaderless()?;
    let deadline = Instant::now() + CHANGE_DEADLINE;
    while let Err(error) = node.core.raft.read_barrier().await {
        if Instant::now() >= deadline {
            return Err(error).context(Exit::Unavailable, "no keys were changed");
        }
        sleep(CHANGE_POLL_INTERVAL).await;
    }
    Ok((node.core.state.read(|view| view.state.clone()), node.core.keys.current()?))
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

fn note_keys(call: &mut Call<'_>, keys: &KeySet) {
    call.note("root-key", keys.root.id());
    call.note("audit-key", hex(&keys.audit_keys.current));
}

pub(super) fn find_account(node: &RunningNode, name: &str) -> Result<AccountName, Failure> {
    let exists =
        |account: &AccountName| node.core.state.read(|view| view.state.account(account).is_some());
    AccountName::new(name).ok().filter(exists).ok_or_else(|| {
        Failure::new(
            Exit::NotFound,
            format!("account {name} not found; see `conclave cluster account list`"),
        )
    })
}
