//! Looks after the CA of the service mesh. Every node wakes clients that wait for its roots. The leader
//! creates it, removes roots whose last certificate has ended, renews revocation lists, generated roots
//! and the access to a Vault, and forgets old certificates.

use std::sync::Arc;
use std::time::Duration;

use conclave_api::connect::port::CaError;
use conclave_domain::audit::hex;
use conclave_domain::feature_level;
use conclave_domain::service_ca::KEPT_AFTER_END_MS;
use conclave_domain::service_ca::command::CaCommand;
use conclave_domain::service_ca::records::{CaId, GenerationId, GenerationStatus};
use conclave_domain::state::State;
use conclave_domain::time::{Clock, Timestamp};
use metrics::gauge;
use tokio::time::{Instant, sleep};

use crate::clock::SystemClock;
use crate::metrics::{CA_FAILING, CA_KEPT_CERTIFICATES, CA_SECONDS_LEFT};
use crate::running_node::RunningNode;
use crate::service_ca::service::{BUILT_IN, submit};
use crate::service_ca::{CaService, settings::CaSettings};

/// How often clients are told of changes.
const PUBLISH_EVERY: Duration = Duration::from_millis(50);
/// How often the leader looks for what is due.
const LEAD_EVERY: Duration = Duration::from_secs(1);
/// How often it talks to a Vault.
const VAULT_EVERY: Duration = Duration::from_secs(10);
/// How often it removes certificates from the inventory.
const SWEEP_EVERY: Duration = Duration::from_mins(10);
/// Pause after a step failed.
const AFTER_FAILURE: Duration = Duration::from_secs(5);
/// A root that was published and never activated is removed after this time.
const UNUSED_MS: i64 = 60_000;
/// A revocation list is renewed this long before its end: 12 h after it was made.
const LIST_RENEWAL_MS: i64 = (7 * 24 - 12) * 3_600_000;

/// A step that is due.
#[derive(Debug, PartialEq, Eq)]
enum Step {
    Remove(GenerationId),
    PublishList(GenerationId),
    ReplaceRoot,
}

/// Runs as long as the node.
pub(crate) async fn service_ca(node: Arc<RunningNode>, service: Arc<CaService>) {
    let leader = async {
        let mut next = LeaderTimes { vault: Instant::now(), sweep: Instant::now() };
        loop {
            sleep(LEAD_EVERY).await;
            let Some(ca) = mesh_ca(&node) else { continue };
            publish_metrics(&node, &ca);
            if !node.core.raft.is_leader() || node.core.vault.load().is_none() {
                continue;
            }
            if let Err(error) = lead(&node, &service, &ca, &mut next).await {
                tracing::warn!(%error, "service_ca.step failed; it will be tried again");
                sleep(AFTER_FAILURE).await;
            }
        }
    };
    let publisher = async {
        loop {
            sleep(PUBLISH_EVERY).await;
            let Some(ca) = mesh_ca(&node) else { continue };
            let index = node.core.state.read(|view| {
                let found = view.state.service_cas().ca(&ca);
                found.map_or(0, |ca| ca.modified.max(ca.generations_modified).0)
            });
            node.app.publish_ca_index(index);
        }
    };
    tokio::join!(leader, publisher);
}

struct LeaderTimes {
    vault: Instant,
    sweep: Instant,
}

fn mesh_ca(node: &RunningNode) -> Option<CaId> {
    let account = node.config().connect.account.clone()?;
    Some(CaId { account, name: "connect".to_owned() })
}

async fn lead(
    node: &Arc<RunningNode>,
    service: &CaService,
    ca: &CaId,
    next: &mut LeaderTimes,
) -> Result<(), CaError> {
    let (level, has_account, exists) = node.core.state.read(|view| {
        let state = view.state;
        let exists = state.service_cas().ca(ca).is_some();
        (state.feature_level(), state.account(&ca.account).is_some(), exists)
    });
    if level < feature_level::SERVICE_CAS || !has_account {
        return Ok(());
    }
    if !exists {
        // A new leader's state may be far behind its log.
        if node.core.raft.read_barrier().await.is_err()
            || node.core.state.read(|view| view.state.service_cas().ca(ca).is_some())
        {
            return Ok(());
        }
        let id = node.config().connect.cluster_id.clone().map_or_else(random_id, Ok)?;
        service.create(ca.clone(), format!("{id}.consul")).await?;
        tracing::info!(%ca, "service_ca.created");
        return Ok(());
    }
    let settings = match service.settings(node, ca) {
        Ok(settings) => settings,
        // Such as a file of a Vault's settings that this node lacks.
        Err(error) => return report(node, ca, Some(error.to_string())).await,
    };
    let now = SystemClock.now();
    while let Some(step) = node.core.state.read(|view| due(view.state, ca, &settings, now)) {
        match &step {
            Step::Remove(id) => {
                let command = CaCommand::RemoveGeneration { id: id.clone(), force: false };
                submit(node, None, command).await?;
            }
            Step::PublishList(id) => service.publish_list(None, id, None).await?,
            Step::ReplaceRoot => {
                if let Err(error) = service.replace_root(None, ca).await {
                    tracing::warn!(%error, "service_ca.root cannot be replaced; it ends soon");
                    break;
                }
            }
        }
        tracing::info!(?step, "service_ca.step");
    }
    if Instant::now() >= next.vault {
        next.vault = Instant::now() + VAULT_EVERY;
        let result = service.keep_vault_alive(ca).await;
        let reason = result.as_ref().err().map(ToString::to_string);
        report(node, ca, reason).await?;
    }
    if Instant::now() >= next.sweep {
        next.sweep = Instant::now() + SWEEP_EVERY;
        while node.core.state.read(|view| has_outlived(view.state, ca, now)) {
            submit(node, None, CaCommand::SweepCertificates { ca: ca.clone() }).await?;
        }
    }
    Ok(())
}

/// Records why the CA cannot sign, or that it can again.
async fn report(node: &RunningNode, ca: &CaId, reason: Option<String>) -> Result<(), CaError> {
    let known = node.core.state.read(|view| {
        let found = view.state.service_cas().ca(ca);
        found.and_then(|ca| ca.failure.as_ref()).map(|failure| failure.reason.clone())
    });
    if known == reason {
        return Ok(());
    }
    submit(node, None, CaCommand::ReportFailure { ca: ca.clone(), reason }).await.map(drop)
}

/// The next step that is due.
fn due(state: &State, ca: &CaId, settings: &CaSettings, now: Timestamp) -> Option<Step> {
    let cas = state.service_cas();
    let trusted_for = i64::try_from(settings.leaf_ttl.as_millis()).unwrap_or(i64::MAX / 4) * 2;
    for (number, generation) in cas.generations(ca) {
        let id = GenerationId { ca: ca.clone(), number };
        let is_over = match generation.status {
            GenerationStatus::Active => false,
            GenerationStatus::Published => now.0 > generation.signs_since.0 + UNUSED_MS,
            GenerationStatus::Retired { since } => {
                let last = cas.last_end(&id).map_or(i64::MIN, |end| end.0);
                now.0 >= last.max(since.0.saturating_add(trusted_for))
            }
        };
        if is_over {
            return Some(Step::Remove(id));
        }
        let has_key = !generation.material.key.0.is_empty();
        let is_list_due = || {
            let list = cas.revocation_list(&id);
            list.is_none_or(|list| now.0 > list.next_update.0 - LIST_RENEWAL_MS)
        };
        let is_used = generation.status != GenerationStatus::Published;
        if has_key && is_used && now < generation.material.not_after && is_list_due() {
            return Some(Step::PublishList(id));
        }
    }
    let (_, active) = cas.active_generation(ca)?;
    let config = &cas.ca(ca)?.config;
    let has_own_key = config.settings.contains("\"PrivateKey\":\"hidden\"");
    let is_generated = config.provider == BUILT_IN && !has_own_key;
    let life = active.material.not_after.0 - active.signs_since.0;
    let left = active.material.not_after.0 - now.0;
    // No certificate of a service shall be cut short by its root.
    let is_ending = left < trusted_for.max(life / 10) && left > 0 && life > trusted_for;
    (is_generated && is_ending).then_some(Step::ReplaceRoot)
}

/// Whether the inventory has certificates to sweep.
fn has_outlived(state: &State, ca: &CaId, now: Timestamp) -> bool {
    let before = Timestamp(now.0 - KEPT_AFTER_END_MS);
    state.service_cas().ended_before(ca, before).next().is_some()
}

/// A random id in the form of a UUID.
fn random_id() -> Result<String, CaError> {
    let mut bytes = [0; 16];
    aws_lc_rs::rand::fill(&mut bytes)
        .map_err(|_| CaError::Failed("the system has no randomness".to_owned()))?;
    let hex = hex(&bytes);
    Ok([&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-"))
}

fn publish_metrics(node: &RunningNode, ca: &CaId) {
    let now = SystemClock.now();
    let found = node.core.state.read(|view| {
        let cas = view.state.service_cas();
        let (_, active) = cas.active_generation(ca)?;
        let left = (active.material.not_after.0 - now.0) / 1000;
        let is_failing = cas.ca(ca).is_some_and(|ca| ca.failure.is_some());
        Some((left, cas.leaf_count(ca), is_failing))
    });
    let Some((left, kept, is_failing)) = found else { return };
    // Gauges are floats, which represent every 32-bit number exactly.
    let exact = |number: i64| f64::from(i32::try_from(number).unwrap_or(i32::MAX));
    gauge!(CA_SECONDS_LEFT, "ca" => ca.name.clone()).set(exact(left));
    let kept = i64::try_from(kept).unwrap_or(i64::MAX);
    gauge!(CA_KEPT_CERTIFICATES, "ca" => ca.name.clone()).set(exact(kept));
    gauge!(CA_FAILING, "ca" => ca.name.clone()).set(f64::from(u8::from(is_failing)));
}
