//! Seals old values again with the newest data key after a key rotation: on the leader, in the
//! background, at a limited rate.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use conclave_api_core::credentials::resealing::{reseal_trashed, reseal_value};
use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::command::Command;
use conclave_domain::decide::RESEAL_VALUES_MAX;
use conclave_domain::effect::RowKey;
use conclave_domain::id::ResourceId;
use conclave_domain::journal::rows::{attachment, ciphertext};
use conclave_domain::journal_types::{JournalCommand, TrashedValue};
use conclave_domain::keys::KeyCommand;
use conclave_domain::records::{ResealedValue, Sealed, SealedLocation};
use conclave_domain::state::State;
use conclave_domain::time::LogIndex;
use conclave_storage::seal::Cipher;
use conclave_storage::{StateStore, StorageError};
use tokio::time::sleep;

use crate::cluster::propose::propose;
use crate::cluster_ca::inventory::REPORT_TTL;
use crate::cluster_ca::plan;
use crate::process::cadence::next_round;
use crate::running_node::RunningNode;
use crate::running_node::reseal_progress::ResealState;
use crate::timeline;

/// How often the leader checks whether there is something to do.
const EVERY: Duration = Duration::from_secs(1);
/// Number of resources in one step, and the pause after it: some thousands a second. During a step,
/// no command is applied.
const PAGE_RESOURCES: usize = 32;
const PAUSE: Duration = Duration::from_millis(5);
/// A page of the trash ends at this size, so that it fits into one command.
const TRASH_PAGE_BYTES: usize = 1 << 20;

/// Reseals old values while this node leads.
pub async fn reseal(node: Arc<RunningNode>) {
    loop {
        timeline::during(&node.core.state, reseal_in_timeline(node.clone())).await;
        *node.reseal_progress.lock() = ResealState::default();
    }
}

async fn reseal_in_timeline(node: Arc<RunningNode>) {
    loop {
        next_round(EVERY).await;
        let Some(cipher) = node.core.keys.cipher() else { continue };
        if !node.core.raft.is_leader() {
            continue;
        }
        let generation = cipher.generation();
        let is_complete = || node.reseal_progress.status(generation).complete;
        // A recovery ends with one more pass, after the last member has stopped using the old keys.
        let recovery = recovery_awaiting_last_pass(&node, generation);
        if recovery.is_some() || !is_complete() {
            node.reseal_progress.start();
            let result = run_pass(&node, &cipher).await;
            node.reseal_progress.finish(generation, result);
        }
        if let Some(compromise) = recovery.filter(|_| is_complete()) {
            let command = Command::Keys(KeyCommand::CompleteRecovery { compromise });
            match propose(&node.core.raft, command).await {
                Ok(_) => tracing::info!(generation, "keys.recovered"),
                Err(failure) => tracing::debug!(%failure, "keys.recovered failed; will retry"),
            }
        }
    }
}

fn recovery_awaiting_last_pass(node: &RunningNode, generation: u32) -> Option<LogIndex> {
    node.core.state.read(|view| {
        let compromise = view.state.compromise().filter(|latest| latest.completed_at.is_none())?;
        let reports = node.core.certificate_reports.snapshot(REPORT_TTL);
        let is_ready = view.state.keyring()?.generation == generation
            && plan::exposed_certificates(view.state).next().is_none()
            && plan::members_behind(view.state, &reports).next().is_none();
        is_ready.then_some(compromise.index)
    })
}

/// Checks all sealed values. The trash comes last, so that a deletion cannot hide a value from the pass. An undo
/// can, so the pass is then repeated.
async fn run_pass(node: &RunningNode, cipher: &Arc<Cipher>) -> Result<(), Failure> {
    let last_undo = || {
        node.core
            .state
            .read(|view| view.state.retention().map(|kept| kept.last_undo).unwrap_or_default())
    };
    loop {
        let before = last_undo();
        reseal_live_values(node, cipher).await?;
        reseal_trash(node, cipher).await?;
        if last_undo() == before {
            return Ok(());
        }
    }
}

fn require_leader(node: &RunningNode) -> Result<(), Failure> {
    if !node.core.raft.is_leader() {
        return Err(Failure::new(Exit::Unavailable, "this node is no longer the leader"));
    }
    Ok(())
}

async fn reseal_live_values(node: &RunningNode, cipher: &Arc<Cipher>) -> Result<(), Failure> {
    let mut after: Option<ResourceId> = None;
    loop {
        require_leader(node)?;
        let (state, cipher) = (node.core.state.clone(), Arc::clone(cipher));
        let from = after.take();
        let page =
            tokio::task::spawn_blocking(move || read_page(&state, &cipher, from.as_ref(), is_old));
        let page = page.await.context(Exit::Failed, "keys")?.context(Exit::Fault, "keys")?;
        for values in page.values.chunks(RESEAL_VALUES_MAX) {
            let command = Command::Reseal { values: values.to_vec() };
            propose(&node.core.raft, command).await?;
            node.reseal_progress.lock().resealed += values.len() as u64;
        }
        node.reseal_progress.lock().looked_at += page.looked_at;
        after = page.last;
        if after.is_none() {
            return Ok(());
        }
        sleep(PAUSE).await;
    }
}

async fn reseal_trash(node: &RunningNode, cipher: &Arc<Cipher>) -> Result<(), Failure> {
    let mut after = None;
    loop {
        require_leader(node)?;
        let (state, cipher) = (node.core.state.clone(), Arc::clone(cipher));
        let page = tokio::task::spawn_blocking(move || {
            read_trash_page(&state, &cipher, after.as_ref(), is_old)
        });
        let TrashPage { values, last } =
            page.await.context(Exit::Failed, "keys")?.context(Exit::Fault, "keys")?;
        if let count @ 1.. = values.len() as u64 {
            propose(&node.core.raft, Command::Journal(JournalCommand::Reseal(values))).await?;
            node.reseal_progress.lock().resealed += count;
        }
        after = last;
        if after.is_none() {
            return Ok(());
        }
        sleep(PAUSE).await;
    }
}

/// Checks that every sealed value can be decrypted, by a pass whose results are discarded.
pub(crate) fn open_all_values(state: &StateStore, cipher: &Cipher) -> Result<(), StorageError> {
    let mut after = None;
    while let Some(last) = read_page(state, cipher, after.as_ref(), |_, _| true)?.last {
        after = Some(last);
    }
    let mut after = None;
    while let Some(last) = read_trash_page(state, cipher, after.as_ref(), |_, _| true)?.last {
        after = Some(last);
    }
    Ok(())
}

/// As [`ResealPage`], for the trash.
#[derive(Default)]
struct TrashPage {
    values: Vec<TrashedValue>,
    last: Option<(LogIndex, RowKey)>,
}

fn read_trash_page(
    state: &StateStore,
    cipher: &Cipher,
    after: Option<&(LogIndex, RowKey)>,
    is_wanted: fn(&Cipher, &Sealed) -> bool,
) -> Result<TrashPage, StorageError> {
    let (mut page, mut rows, mut bytes) = (TrashPage::default(), 0, 0);
    state.read(|view| {
        view.journal().all_trash(after, |entry, mut row| {
            if ciphertext(&mut row).is_some_and(|sealed| is_wanted(cipher, sealed))
                && let Some(attachment) = attachment(&row.key())
                && let Some(sealed) = reseal_trashed(cipher, &row)?
            {
                bytes += sealed.0.len();
                page.values.push(TrashedValue { entry, attachment, sealed });
            }
            rows += 1;
            if rows < RESEAL_VALUES_MAX && bytes < TRASH_PAGE_BYTES {
                return Ok(ControlFlow::Continue(()));
            }
            page.last = Some((entry, row.key()));
            Ok(ControlFlow::Break(()))
        })
    })?;
    Ok(page)
}

/// A part of the sealed values.
struct ResealPage {
    /// Values that were sealed with older keys, resealed.
    values: Vec<ResealedValue>,
    looked_at: u64,
    /// The last resource that was checked; none at the end.
    last: Option<ResourceId>,
}

/// Checks the next resources. The first page also has all values that belong to no resource.
fn read_page(
    state: &StateStore,
    cipher: &Cipher,
    after: Option<&ResourceId>,
    is_wanted: fn(&Cipher, &Sealed) -> bool,
) -> Result<ResealPage, StorageError> {
    state.read(|view| {
        let mut old = Vec::new();
        if after.is_none() {
            collect_other_sealed_values(view.state, &mut old);
        }
        let (mut looked_at, mut last) = (0, None);
        for (id, _) in view.state.resources_after(after).take(PAGE_RESOURCES) {
            looked_at += 1;
            last = Some(id.clone());
            if let Some(credential) = view.state.credential(id) {
                let at = SealedLocation::ApiKey(id.clone(), credential.api_key_digest);
                old.push((at, credential.api_key.clone()));
            }
            let versions =
                view.state.secret(id).into_iter().flat_map(|found| found.versions.iter());
            for (version, record) in versions {
                if let Some(sealed) = view.secret_value(id, *version)? {
                    let at = SealedLocation::Secret(id.clone(), *version, record.fingerprint);
                    old.push((at, sealed));
                }
            }
        }
        old.retain(|(_, sealed)| is_wanted(cipher, sealed));
        let mut values = Vec::with_capacity(old.len());
        for (at, sealed) in old {
            values.extend(reseal_value(cipher, view.state, at, &sealed)?);
        }
        Ok(ResealPage { values, looked_at, last })
    })
}

fn collect_other_sealed_values(state: &State, old: &mut Vec<(SealedLocation, Sealed)>) {
    for (name, account) in state.accounts() {
        let key = &account.signing_key;
        old.push((SealedLocation::SigningKey(name.clone(), key.id.clone()), key.private.clone()));
        for (key, issuer) in state.issuers(name) {
            old.push((
                SealedLocation::Issuer(key.clone(), issuer.data.clone()),
                issuer.data.clone(),
            ));
        }
    }
    for (key, record) in state.certificates() {
        let sealed = &record.certificate.key;
        // Certificates imported without a key have none.
        if !sealed.0.is_empty() {
            old.push((SealedLocation::Certificate(key.clone(), sealed.clone()), sealed.clone()));
        }
    }
    let cas = state.service_cas();
    for secret in cas.secrets() {
        let sealed = cas.sealed(&secret).filter(|sealed| !sealed.0.is_empty()).cloned();
        if let Some(sealed) = sealed {
            old.push((SealedLocation::ServiceCa(secret, sealed.clone()), sealed));
        }
    }
    for (digest, token) in state.all_host_factory_tokens() {
        old.push((SealedLocation::HostFactoryToken(*digest), token.sealed.clone()));
    }
}

fn is_old(cipher: &Cipher, sealed: &Sealed) -> bool {
    Cipher::generation_of(sealed).is_some_and(|generation| generation < cipher.generation())
}
