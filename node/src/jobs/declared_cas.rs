//! Looks after the CAs that policies declare, on the leader: makes their keys and replaces them in time,
//! replaces roots step by step, publishes revocation lists, issues declared certificates, and removes what
//! ended long ago.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use conclave_api::connect::port::CaError;
use conclave_domain::feature_level;
use conclave_domain::id::{AccountName, ResourceId};
use conclave_domain::outcome::Rejection;
use conclave_domain::records::Revision;
use conclave_domain::service_ca::acme::command::AcmeCommand;
use conclave_domain::service_ca::certificate_command::CertificateCommand;
use conclave_domain::service_ca::command::CaCommand;
use conclave_domain::service_ca::profile::{REFRESH_HINT, ROOT};
use conclave_domain::service_ca::records::{CaId, GenerationId, GenerationStatus};
use conclave_domain::service_ca::trust::root_of;
use conclave_domain::state::{CERTIFICATE_ANNOTATION, State};
use conclave_domain::time::Timestamp;
use metrics::gauge;
use tokio::time::{Instant, sleep};

use crate::metrics::{DECLARED_BEHIND, DECLARED_CERTIFICATES, DECLARED_FAILING};
use crate::running_node::RunningNode;
use crate::service_ca::CaService;
use crate::service_ca::declared::DeclaredCas;
use crate::service_ca::declared::declarations::published_root;
use crate::service_ca::declared::generation::{activate_root, ca_end};
use crate::service_ca::declared::service::clock;
use crate::service_ca::declared::spec::{
    CaSpec, KeyOrigin, declared_cas as list_cas, has_workloads,
};
use crate::service_ca::declared::tokens::{KeyStep, add_key, next_step};
use crate::service_ca::service::{applied_by_all, submit};

/// How often the leader looks.
const EVERY: Duration = Duration::from_millis(500);
/// How often what has failed is tried again although its account has not changed.
const RETRY_EVERY: Duration = Duration::from_secs(30);
/// How often it removes what ended long ago, and counts who is behind.
const SWEEP_EVERY: Duration = Duration::from_mins(5);
/// A key that was published and never activated is removed after this time.
const UNUSED_MS: i64 = 60_000;
/// A revocation list is renewed this long before its end: 12 h after it was made.
const LIST_RENEWAL_MS: i64 = (7 * 24 - 12) * 3_600_000;
/// Most steps for a CA, and most entries with removed rows, in one round.
const STEPS_MAX: usize = 8;
/// A root signs although some members do not answer for so long.
const SILENT_MAX_MS: i64 = 24 * 3_600_000;

/// A step that is due for a CA.
#[derive(Debug, PartialEq, Eq)]
enum Step {
    Remove(GenerationId),
    PublishList(GenerationId),
    ReplaceKey,
    PublishRoot,
}

/// What has failed, and when it is tried again.
struct Failure {
    revision: Revision,
    retry_at: Instant,
    reason: String,
}

/// What the leader remembers between two rounds.
struct Memory {
    failures: BTreeMap<String, Failure>,
    sweep_at: Instant,
}

/// Runs as long as the node.
pub(crate) async fn declared_cas(
    node: Arc<RunningNode>,
    lists: Arc<CaService>,
    service: Arc<DeclaredCas>,
) {
    let mut memory = Memory { failures: BTreeMap::new(), sweep_at: Instant::now() };
    loop {
        sleep(EVERY).await;
        let level = node.core.state.read(|view| view.state.feature_level());
        let is_ready = level >= feature_level::CERTIFICATE_SERVICE
            && node.core.raft.is_leader()
            && node.core.vault.load().is_some();
        if !is_ready {
            memory.failures.clear();
            continue;
        }
        let cas = node.core.state.read(|view| list_cas(view.state));
        let policies: Vec<ResourceId> = node.core.state.read(|view| {
            let declared = view.state.policies_with_certificate();
            let known = view.state.service_cas().declarations().map(|(policy, _)| policy);
            let mut all: Vec<ResourceId> = declared.chain(known).cloned().collect();
            all.sort_unstable();
            all.dedup();
            all
        });
        let now = clock(&node);
        let has_work = |state: &State| {
            state.service_cas().cas().any(|(id, _)| id.name != "connect")
                || state.accounts().any(|(account, _)| has_ended_rows(state, account, now))
        };
        if cas.is_empty()
            && policies.is_empty()
            && !node.core.state.read(|view| has_work(view.state))
        {
            continue;
        }
        // A new leader's state may be far behind its log.
        if node.core.raft.read_barrier().await.is_err() {
            continue;
        }
        let round = Round { node: &node, lists: &lists, service: &service };
        round.run(&cas, &policies, &mut memory).await;
    }
}

struct Round<'a> {
    node: &'a Arc<RunningNode>,
    lists: &'a CaService,
    service: &'a DeclaredCas,
}

impl Round<'_> {
    async fn run(&self, cas: &[CaId], policies: &[ResourceId], memory: &mut Memory) {
        for ca in cas {
            self.attempt(&ca.to_string(), &ca.account, memory, self.service.ensure(ca)).await;
        }
        let known: Vec<CaId> = self.node.core.state.read(|view| {
            let known = view.state.service_cas().cas().map(|(id, _)| id);
            known.filter(|id| id.name != "connect").cloned().collect()
        });
        for ca in &known {
            let name = format!("steps of {ca}");
            self.attempt(&name, &ca.account, memory, self.run_steps(ca, cas.contains(ca))).await;
        }
        let mut failing = 0;
        for policy in policies {
            let name = policy.to_string();
            let work = self.look_after(policy);
            self.attempt(&name, policy.account(), memory, work).await;
            failing += u32::from(memory.failures.contains_key(&name));
        }
        gauge!(DECLARED_CERTIFICATES)
            .set(f64::from(u32::try_from(policies.len()).unwrap_or(u32::MAX)));
        gauge!(DECLARED_FAILING).set(f64::from(failing));
        if Instant::now() >= memory.sweep_at {
            memory.sweep_at = Instant::now() + SWEEP_EVERY;
            let app = self.node.app.clone();
            let behind = tokio::task::spawn_blocking(move || app.count_consumers_behind()).await;
            if let Ok(Ok(behind)) = behind {
                gauge!(DECLARED_BEHIND).set(f64::from(u32::try_from(behind).unwrap_or(u32::MAX)));
            }
            let mut is_done = true;
            let sweep = async { self.sweep(&known).await.map(|done| is_done = done) };
            self.attempt("sweep", &AccountName::internal(), memory, sweep).await;
            if !is_done {
                memory.sweep_at = Instant::now();
            }
        }
    }

    /// Does something, unless it has failed and nothing has changed since.
    async fn attempt(
        &self,
        name: &str,
        account: &AccountName,
        memory: &mut Memory,
        work: impl Future<Output = Result<(), CaError>>,
    ) {
        let revision = self.node.core.state.read(|view| {
            view.state.account(account).map_or(Revision(0), |account| account.revision)
        });
        let before = memory.failures.get(name);
        if before.is_some_and(|one| one.revision == revision && Instant::now() < one.retry_at) {
            return;
        }
        match work.await {
            Ok(()) => {
                memory.failures.remove(name);
            }
            // Somebody else was faster.
            Err(CaError::Rejected(Rejection::Stale { .. })) => {}
            Err(error) => {
                let reason = error.to_string();
                if before.is_none_or(|one| one.reason != reason) {
                    tracing::warn!(what = name, %error, "certificates.step failed; it will be tried again");
                }
                let retry_at = Instant::now() + RETRY_EVERY;
                memory.failures.insert(name.to_owned(), Failure { revision, retry_at, reason });
            }
        }
    }

    async fn run_steps(&self, ca: &CaId, is_declared: bool) -> Result<(), CaError> {
        let now = clock(self.node);
        let state = &self.node.core.state;
        if ca.name != ROOT && !is_declared {
            let is_used =
                state.read(|view| view.state.service_cas().has_valid_certificate(ca, now));
            if !is_used {
                return self.submit(CertificateCommand::RemoveCa { ca: ca.clone() }).await;
            }
        }
        for _ in 0..STEPS_MAX {
            let Some(step) = state.read(|view| due(view.state, ca, is_declared, now)) else {
                break;
            };
            match &step {
                Step::Remove(id) => {
                    let command =
                        CaCommand::RemoveGeneration { id: id.clone(), force: ca.name == ROOT };
                    submit(self.node, None, command).await?;
                }
                Step::PublishList(id) => self.lists.publish_list(None, id, None).await?,
                Step::ReplaceKey => self.service.replace_key(self.node, ca).await?,
                Step::PublishRoot => self.service.publish_root(self.node, ca).await?,
            }
            tracing::info!(?step, "certificates.step");
        }
        if ca.name == ROOT {
            return self.activate_root(ca, now).await;
        }
        match state.read(|view| next_step(view.state, ca, now)) {
            None => Ok(()),
            Some(KeyStep::Add(number)) => add_key(self.node, ca, number, now).await,
            Some(KeyStep::Remove(id)) => self.submit(CertificateCommand::RemoveJwtKey { id }).await,
        }
    }

    /// Lets a published root sign once all members have it beside every declared certificate.
    async fn activate_root(&self, root: &CaId, now: Timestamp) -> Result<(), CaError> {
        let found = self.node.core.state.read(|view| {
            let (number, written) = published_root(view.state, root)?;
            let id = GenerationId { ca: root.clone(), number };
            let since = view.state.service_cas().generation(&id)?.signs_since;
            Some((number, written, since, longest_refresh_hint(view.state, &root.account)))
        });
        let Some((number, written, since, wait)) = found else { return Ok(()) };
        if now.0 - since.0 < i64::try_from(wait.as_millis()).unwrap_or(i64::MAX) {
            return Ok(());
        }
        let is_known = match written {
            Some(written) => applied_by_all(self.node, written).await,
            None => false,
        };
        if is_known || now.0 - since.0 > SILENT_MAX_MS {
            activate_root(self.node, root, number).await?;
            tracing::info!(%root, number, "certificates.root signs");
        }
        Ok(())
    }

    async fn look_after(&self, policy: &ResourceId) -> Result<(), CaError> {
        let state = &self.node.core.state;
        let is_declared =
            state.read(|view| view.state.annotation(policy, CERTIFICATE_ANNOTATION).is_some());
        if !is_declared {
            let policy = policy.clone();
            return self.submit(CertificateCommand::ForgetDeclaration { policy }).await;
        }
        let result = self.service.look_after(policy).await;
        if let Err(error) = &result
            && !matches!(
                error,
                CaError::Unavailable(_) | CaError::Rejected(Rejection::Stale { .. })
            )
        {
            let (policy, reason) = (policy.clone(), error.to_string());
            self.submit(CertificateCommand::ReportDeclaration { policy, reason }).await?;
        }
        result.map(drop)
    }

    /// Returns whether all is removed; a round removes only so much that renewals do not wait.
    async fn sweep(&self, cas: &[CaId]) -> Result<bool, CaError> {
        let mut is_done = true;
        let now = clock(self.node);
        let state = &self.node.core.state;
        for ca in cas {
            let keep =
                state.read(|view| CaSpec::read(view.state, ca).map(|spec| spec.settings.keep));
            let keep = keep.unwrap_or(Duration::from_hours(24));
            let before = Timestamp(now.0 - i64::try_from(keep.as_millis()).unwrap_or(i64::MAX));
            let has_old = || {
                state
                    .read(|view| view.state.service_cas().ended_before(ca, before).next().is_some())
            };
            for _ in 0..STEPS_MAX {
                if !has_old() {
                    break;
                }
                self.submit(CertificateCommand::Sweep { ca: ca.clone(), before }).await?;
            }
            is_done &= !has_old();
        }
        let accounts: Vec<AccountName> =
            state.read(|view| view.state.accounts().map(|(name, _)| name.clone()).collect());
        for account in accounts {
            let has_old = || state.read(|view| has_ended_rows(view.state, &account, now));
            for _ in 0..STEPS_MAX {
                if !has_old() {
                    break;
                }
                let command = AcmeCommand::Sweep { account: account.clone() };
                submit(self.node, None, CaCommand::Acme(Box::new(command))).await?;
            }
            is_done &= !has_old();
        }
        Ok(is_done)
    }

    async fn submit(&self, command: CertificateCommand) -> Result<(), CaError> {
        submit(self.node, None, CaCommand::Certificate(Box::new(command))).await.map(drop)
    }
}

/// How long workloads of an account trust the bundles that they have last fetched.
fn longest_refresh_hint(state: &State, account: &AccountName) -> Duration {
    let cas = state.service_cas().cas_in(account).filter(|(ca, _)| has_workloads(state, ca));
    let hints = cas.map(|(ca, _)| {
        CaSpec::read(state, ca).map_or(REFRESH_HINT, |spec| spec.settings.refresh_hint)
    });
    hints.max().unwrap_or_default()
}

/// Whether an account has bindings, orders, or spent nonces and sessions that have ended.
fn has_ended_rows(state: &State, account: &AccountName, now: Timestamp) -> bool {
    let (bindings, orders, spent) = state.service_cas().acme().ended(account, now, 1);
    !(bindings.is_empty() && orders.is_empty() && spent.is_empty())
}

/// The next step that is due for a CA.
fn due(state: &State, ca: &CaId, is_declared: bool, now: Timestamp) -> Option<Step> {
    let cas = state.service_cas();
    for (number, generation) in cas.generations(ca) {
        let id = GenerationId { ca: ca.clone(), number };
        let is_over = match generation.status {
            GenerationStatus::Active => false,
            // A new root waits until everybody trusts it.
            GenerationStatus::Published => {
                ca.name != ROOT && now.0 > generation.signs_since.0 + UNUSED_MS
            }
            GenerationStatus::Retired { .. } if ca.name == ROOT => {
                let root_pem = &generation.material.root_pem;
                let mut others = cas.cas_in(&ca.account).filter(|(other, _)| *other != ca);
                !others.any(|(other, _)| {
                    cas.generations(other).any(|(_, one)| one.material.root_pem == *root_pem)
                })
            }
            GenerationStatus::Retired { .. } => cas.last_end(&id).is_none_or(|end| now >= end),
        };
        if is_over {
            return Some(Step::Remove(id));
        }
        let list = cas.revocation_list(&id);
        let is_list_due = list.is_none_or(|list| now.0 > list.next_update.0 - LIST_RENEWAL_MS);
        let is_used = generation.status != GenerationStatus::Published;
        if is_used && now < generation.material.not_after && is_list_due {
            return Some(Step::PublishList(id));
        }
    }
    let (_, active) = cas.active_generation(ca)?;
    let left = active.material.not_after.0 - now.0;
    if ca.name == ROOT {
        let is_changing =
            cas.generations(ca).any(|(_, one)| one.status == GenerationStatus::Published);
        let is_old = left < active.material.not_after.0 - active.signs_since.0 - left;
        return (is_old && !is_changing).then_some(Step::PublishRoot);
    }
    let spec = CaSpec::read(state, ca).ok().filter(|_| is_declared)?;
    // No certificate shall be cut short by its CA. A new key helps only if the root lets it live longer.
    let needed = i64::try_from(spec.life_max.as_millis()).unwrap_or(i64::MAX).saturating_mul(2);
    let (_, root) = cas.active_generation(&root_of(ca))?;
    let next_end = ca_end(&spec, now).min(root.material.not_after);
    let is_longer = next_end.0 - active.material.not_after.0 > left / 4;
    (spec.origin == KeyOrigin::Cluster && left < needed && is_longer).then_some(Step::ReplaceKey)
}
