//! Maintains the CAs of services on the leader: creates keys and replaces them in time, publishes CRLs, issues declared
//! certificates, records in each CA's status what has failed, and removes what has expired.

#![deny(clippy::disallowed_types)]

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use conclave_api_core::pki::port::CaError;
use conclave_common::clock::format_time;
use conclave_common::exit;
use conclave_control::{Control, Job, Next, Row, Scope, Spec};
use conclave_domain::model::feature_level;
use conclave_domain::model::pki::KEPT_AFTER_END_MS;
use conclave_domain::model::pki::acme::command::AcmeCommand;
use conclave_domain::model::pki::certificate_command::CertificateCommand;
use conclave_domain::model::pki::command::CaCommand;
use conclave_domain::model::pki::records::{CaId, GenerationId};
use conclave_domain::model::records::Revision;
use conclave_domain::rules::pki::policy::profile::{CaSettings, REFRESH_HINT};
use conclave_domain::rules::pki::policy::trust::{
    UNDECLARED, declared_cas, deletion_time, root_of,
};
use conclave_domain::state::{CERTIFICATE_ANNOTATION, State};
use conclave_domain::types::id::{AccountName, ResourceId};
use conclave_domain::types::time::{LogIndex, Timestamp};
use metrics::gauge;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::CaService;
use crate::cluster::{
    Action, commit, commit_deletion, members_behind, of_declared, submit_audited,
};
use crate::declared::declarations::published_root;
use crate::declared::keys::{activate_root, record_retention};
use crate::declared::spec::{CaSpec, has_workloads};
use crate::declared::tokens::{self, KeyStep};
use crate::error::is_stale;
use crate::mesh::jobs::{MeshVault, MeshWatchers, VaultFailure, changes, mesh_ca};
use crate::metrics::{
    DECLARED_BEHIND, DECLARED_CERTIFICATES, DECLARED_FAILING, exact, reset_leader_gauges,
};
use crate::port::Node;
use crate::revocation::publish_crl;
use crate::schedule::{self, Step};

/// How often the leader looks for what is due.
const ROUND_EVERY: Duration = Duration::from_millis(500);
/// How often it removes what has expired, and counts the consumers that are behind.
const SWEEP_EVERY: Duration = Duration::from_mins(5);
/// When a failed task is repeated, unless its inputs change earlier.
const RETRY_AFTER: Duration = Duration::from_secs(30);
/// The same, if the cluster or a Vault was unavailable.
const RETRY_UNAVAILABLE_AFTER: Duration = Duration::from_secs(2);
/// Most steps for a CA, and most commands that remove rows, in one round.
const STEPS_MAX: usize = 8;
/// How long a new root waits for members before its status names them, and before it signs without them.
const MEMBERS_EXPECTED: Duration = Duration::from_secs(3);
const MEMBERS_WAIT_MAX: Duration = Duration::from_hours(24);

/// The rows of this crate in the table of a node's jobs.
pub fn jobs(node: &Arc<Node>, service: &Arc<CaService>) -> [Row; 3] {
    let (failure, vault_failure) = watch::channel(None);
    let (for_watchers, for_vault, mesh) = (node.clone(), node.clone(), service.mesh.clone());
    let (node, service, has_led) = (node.clone(), service.clone(), Arc::<AtomicBool>::default());
    [
        Row::new(move || MeshWatchers { node: for_watchers.clone(), seen: 0 }),
        Row::new(move || MeshVault {
            node: for_vault.clone(),
            mesh: mesh.clone(),
            failure: failure.clone(),
            rounds: 0,
        }),
        Row::new(move || Leader {
            node: node.clone(),
            service: service.clone(),
            vault_failure: vault_failure.clone(),
            failures: BTreeMap::new(),
            retention_time: Timestamp::default(),
            swept_at: None,
            has_led: has_led.clone(),
        }),
    ]
}

/// Something that the leader does in each round.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Task {
    /// Gives a CA a key that clients accept.
    Key(CaId),
    /// Runs the steps that are due for a CA.
    Steps(CaId),
    Declaration(ResourceId),
    Sweep,
}

/// What a task depends on.
#[derive(Default, PartialEq)]
struct Inputs {
    revision: Option<Revision>,
    /// The last change of the task's CA. A declaration can use any CA of its account.
    ca_change: LogIndex,
    /// See [`CaSpec::text`]. It has the versions of the variables with the key, which change no revision.
    key_spec: Option<String>,
}

impl Task {
    fn inputs(&self, node: &Node) -> Inputs {
        let version = node.state().current();
        let state = version.view().state;
        let revision = |account| state.account(account).map(|account| account.revision);
        match self {
            Self::Key(ca) | Self::Steps(ca) => Inputs {
                revision: revision(&ca.account),
                ca_change: changes(node, ca),
                key_spec: CaSpec::read(state, ca).ok().map(|spec| spec.text),
            },
            Self::Declaration(policy) => {
                let cas = state.service_cas().cas_in(policy.account());
                Inputs {
                    revision: revision(policy.account()),
                    ca_change: cas.map(|(_, ca)| ca.modified).max().unwrap_or_default(),
                    key_spec: None,
                }
            }
            Self::Sweep => Inputs::default(),
        }
    }
}

/// Why a task has failed, and when it is repeated.
struct Failure {
    seen: Inputs,
    retry_at: Instant,
    error: CaError,
}

struct Leader {
    node: Arc<Node>,
    service: Arc<CaService>,
    vault_failure: watch::Receiver<VaultFailure>,
    failures: BTreeMap<Task, Failure>,
    /// That of the current round.
    retention_time: Timestamp,
    /// The retention time of the last complete sweep.
    swept_at: Option<Timestamp>,
    /// Whether this process has run a round before.
    has_led: Arc<AtomicBool>,
}

impl Drop for Leader {
    fn drop(&mut self) {
        reset_leader_gauges();
    }
}

impl Job for Leader {
    const SPEC: Spec = Spec::new(
        "certificate-service",
        Scope::WritingLeader,
        "Run `conclave cert ca list` to see the state of each CA, and check the leader's log.",
    )
    .every(ROUND_EVERY)
    .retry(ROUND_EVERY, ROUND_EVERY);

    async fn round(&mut self, control: &Control) -> Result<Next, exit::Failure> {
        let now = control.now();
        let has_work = !self.cas().is_empty()
            || !self.declarations().is_empty()
            || self.read(|state| {
                state.accounts().any(|(account, _)| has_expired_acme_rows(state, account, now))
            });
        if !has_work || self.node.cipher().is_none() {
            return Ok(Next::Idle);
        }
        control.clock().confirm_recently().await?;
        self.retention_time = control.clock().retention().await?.now;
        self.run_tasks().await;
        // A declaration has a health problem of its own, and a new CA may be waiting for its owner.
        let is_in_service = |task: &Task| match task {
            Task::Key(ca) | Task::Steps(ca) => {
                self.read(|state| state.service_cas().active_generation(ca).is_some())
            }
            Task::Declaration(_) => false,
            Task::Sweep => true,
        };
        if self.failures.keys().any(is_in_service) {
            return Err(exit::Failure::new(
                exit::Exit::Failed,
                "at least one CA cannot be maintained",
            ));
        }
        Ok(Next::Idle)
    }
}

impl Leader {
    fn read<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        self.node.state().read(|view| read(view.state))
    }

    async fn run_tasks(&mut self) {
        let (cas, policies) = (self.cas(), self.declarations());
        if !self.has_led.swap(true, Ordering::Relaxed) {
            self.renew_crls_after_restore(&cas).await;
        }
        for ca in &cas {
            self.attempt(Task::Key(ca.clone())).await;
            self.attempt(Task::Steps(ca.clone())).await;
            if let Err(error) = self.update_status(ca).await {
                tracing::debug!(%ca, %error, "certificates.status");
            }
        }
        for policy in &policies {
            self.attempt(Task::Declaration(policy.clone())).await;
        }
        self.failures.retain(|task, _| match task {
            Task::Key(ca) | Task::Steps(ca) => cas.contains(ca),
            Task::Declaration(policy) => policies.contains(policy),
            Task::Sweep => true,
        });
        let failing =
            self.failures.keys().filter(|task| matches!(task, Task::Declaration(_))).count();
        gauge!(DECLARED_CERTIFICATES).set(exact(policies.len()));
        gauge!(DECLARED_FAILING).set(exact(failing));
        let time = self.retention_time;
        if self.swept_at.is_none_or(|at| time >= at.after(SWEEP_EVERY) || at.is_postdated(time)) {
            self.swept_at = Some(time);
            let services = self.node.services().clone();
            if let Ok(Ok(behind)) =
                tokio::task::spawn_blocking(move || services.count_consumers_behind()).await
            {
                gauge!(DECLARED_BEHIND).set(exact(behind));
            }
            self.attempt(Task::Sweep).await;
        }
    }

    /// The CAs that exist or should exist, as far as the feature level allows them.
    fn cas(&self) -> BTreeSet<CaId> {
        self.read(|state| {
            let level = state.feature_level();
            let mesh = mesh_ca(&*self.node).filter(|ca| {
                level >= feature_level::SERVICE_CAS && state.account(&ca.account).is_some()
            });
            let existing =
                state.service_cas().cas().map(|(ca, _)| ca.clone()).filter(|ca| !ca.is_mesh());
            let declared = state.accounts().flat_map(|(account, _)| declared_cas(state, account));
            existing
                .chain(declared)
                .filter(|_| level >= feature_level::CERTIFICATE_SERVICE)
                .chain(mesh)
                .collect()
        })
    }

    /// The policies that declare a certificate, or did so before.
    fn declarations(&self) -> BTreeSet<ResourceId> {
        self.read(|state| {
            let known = state.service_cas().declarations().map(|(policy, _)| policy);
            let all = state.policies_with_certificate().chain(known);
            all.filter(|_| state.feature_level() >= feature_level::CERTIFICATE_SERVICE)
                .cloned()
                .collect()
        })
    }

    /// A restored node starts as the only member, and its CRLs have lower numbers than clients have seen.
    async fn renew_crls_after_restore(&self, cas: &BTreeSet<CaId>) {
        let now = self.node.now();
        let ids: Vec<GenerationId> = self.read(|state| {
            let all = cas.iter().filter(|_| state.cluster_members().len() == 1).flat_map(|ca| {
                let signing = state
                    .service_cas()
                    .generations(ca)
                    .filter(|(_, one)| schedule::has_crl(one, now));
                signing.map(|(number, _)| GenerationId { ca: ca.clone(), number })
            });
            all.collect()
        });
        for id in ids {
            if let Err(error) = publish_crl(&*self.node, &id).await {
                tracing::warn!(ca = %id.ca, %error, "certificates.crl was not renewed at startup");
            }
        }
    }

    /// Runs a task, unless it has failed recently and nothing has changed since.
    async fn attempt(&mut self, task: Task) {
        let seen = task.inputs(&*self.node);
        if self
            .failures
            .get(&task)
            .is_some_and(|one| one.seen == seen && Instant::now() < one.retry_at)
        {
            return;
        }
        let result = match &task {
            Task::Key(ca) => self.ensure_key(ca).await,
            Task::Steps(ca) => self.run_steps(ca).await,
            Task::Declaration(policy) => self.maintain_declaration(policy).await,
            Task::Sweep => self.sweep().await,
        };
        let previous = self.failures.remove(&task);
        // A stale command means that someone else was faster.
        if let Some(error) = result.err().filter(|error| !is_stale(error)) {
            if previous.is_none_or(|previous| previous.error != error) {
                let what = match &task {
                    Task::Key(ca) | Task::Steps(ca) => ca.to_string(),
                    Task::Declaration(policy) => policy.to_string(),
                    Task::Sweep => "sweep".to_owned(),
                };
                tracing::warn!(what, %error, "certificates.step failed; will retry");
            }
            let pause = if matches!(error, CaError::Unavailable(_)) {
                RETRY_UNAVAILABLE_AFTER
            } else {
                RETRY_AFTER
            };
            self.failures.insert(task, Failure { seen, retry_at: Instant::now() + pause, error });
        }
    }

    fn exists(&self, ca: &CaId) -> bool {
        self.read(|state| state.service_cas().ca(ca).is_some())
    }

    fn is_declared(&self, ca: &CaId) -> bool {
        self.read(|state| CaSettings::read(state, ca).is_some())
    }

    async fn ensure_key(&self, ca: &CaId) -> Result<(), CaError> {
        if ca.is_mesh() && !self.exists(ca) {
            self.service.mesh.create(&*self.node, ca).await?;
            tracing::info!(%ca, "service_ca.created");
        } else if self.is_declared(ca) {
            self.service.declared.ensure_key(&*self.node, ca).await?;
        } else if !ca.is_reserved() {
            return Ok(());
        }
        self.service.check(&*self.node, ca)
    }

    async fn run_steps(&self, ca: &CaId) -> Result<(), CaError> {
        let (node, now) = (&*self.node, self.node.now());
        if !self.exists(ca) {
            return Ok(());
        }
        let is_over = match ca.owner() {
            // Deleting a root would erase its revocations.
            Some(owner) => {
                !self.exists(&owner)
                    && !self.is_declared(&owner)
                    && self.read(|state| {
                        schedule::revoking_generations(state, ca, self.retention_time).count() == 0
                    })
            }
            None => self
                .read(|state| deletion_time(state, ca))
                .is_some_and(|at| self.retention_time >= at),
        };
        if is_over {
            return self.delete(ca).await;
        }
        for _ in 0..STEPS_MAX {
            let mesh = ca.is_mesh().then(|| self.service.mesh.config(node, ca)).transpose()?;
            let Some(step) = self.read(|state| {
                schedule::next_step(state, ca, mesh.as_deref(), now, self.retention_time)
            }) else {
                break;
            };
            match &step {
                Step::Remove(id) => drop(
                    commit(
                        node,
                        None,
                        CaCommand::RemoveGeneration { id: id.clone(), force: ca.is_root() },
                    )
                    .await?,
                ),
                Step::PublishCrl(id) => publish_crl(node, id).await?,
                Step::ReplaceKey if ca.is_mesh() => {
                    self.service.mesh.replace_root(node, None, ca).await?;
                }
                Step::ReplaceKey => self.service.declared.replace_key(node, ca).await?,
                Step::RecordRetention => record_retention(node, ca).await?,
            }
            tracing::info!(%ca, ?step, "certificates.step");
        }
        match self
            .read(|state| tokens::next_step(state, ca, now, self.retention_time))
            .filter(|_| self.is_declared(ca))
        {
            None => Ok(()),
            Some(KeyStep::Add(number)) => tokens::add_key(node, ca, number, now).await,
            Some(KeyStep::Remove(id)) => self.commit(CertificateCommand::RemoveJwtKey { id }).await,
        }
    }

    async fn delete(&self, ca: &CaId) -> Result<(), CaError> {
        let message = format!("conclave deleted the keys of the CA {ca}, which no policy declares");
        let action = Action { operation: "delete", subject: ("ca", ca.to_string()), message };
        submit_audited(
            &*self.node,
            of_declared(CertificateCommand::RemoveCa { ca: ca.clone() }),
            action,
        )
        .await?;
        tracing::info!(%ca, "service_ca.deleted");
        Ok(())
    }

    /// Activates a root that is ready, and records what keeps a CA from working as its settings say.
    async fn update_status(&self, ca: &CaId) -> Result<(), CaError> {
        let waiting = if ca.is_root() { self.activate_published_root(ca).await? } else { None };
        let Some(recorded) = self.read(|state| Some(state.service_cas().ca(ca)?.failure.clone()))
        else {
            return Ok(());
        };
        let recorded = recorded.map(|failure| failure.reason);
        let of_task = |task: Task| {
            let error = &self.failures.get(&task)?.error;
            (!matches!(error, CaError::Unavailable(_))).then(|| error.to_string())
        };
        let of_vault = self
            .vault_failure
            .borrow()
            .clone()
            .filter(|(seen, _)| ca.is_mesh() && *seen == changes(&*self.node, ca));
        let is_undeclared = !ca.is_reserved() && !self.is_declared(ca);
        let reason = is_undeclared.then(|| UNDECLARED.to_owned()).or_else(|| {
            of_task(Task::Key(ca.clone()))
                .or(of_vault.map(|(_, reason)| reason))
                .or_else(|| of_task(Task::Steps(ca.clone())))
                .or(waiting)
        });
        if recorded == reason {
            return Ok(());
        }
        if is_undeclared {
            // A failure keeps the start of the one before it, and this start decides when the keys are deleted.
            commit(&*self.node, None, CaCommand::ReportFailure { ca: ca.clone(), reason: None })
                .await?;
            tracing::warn!(%ca, "service_ca.undeclared: its keys will be deleted after ca/keep unless it is \
             declared again");
        }
        commit(&*self.node, None, CaCommand::ReportFailure { ca: ca.clone(), reason })
            .await
            .map(drop)
    }

    /// Lets a published root sign once all members have it beside every declared certificate. Returns the
    /// reason if members delay that.
    async fn activate_published_root(&self, root: &CaId) -> Result<Option<String>, CaError> {
        let now = self.node.now();
        let found = self.read(|state| {
            let (number, written) = published_root(state, root, now)?;
            let since = state
                .service_cas()
                .generation(&GenerationId { ca: root.clone(), number })?
                .signs_since;
            (now >= since.after(longest_refresh_hint(state, root)))
                .then_some((number, written, since))
        });
        let Some((number, written, since)) = found else { return Ok(None) };
        let deadline = since.after(MEMBERS_WAIT_MAX);
        if now < deadline {
            let Some(written) = written else { return Ok(None) };
            let behind = members_behind(&*self.node, written).await;
            if !behind.is_empty() {
                return Ok((now > since.after(MEMBERS_EXPECTED)).then(|| {
                    format!(
                        "generation {number} is not active yet because these members have not \
                         received it: {}. It becomes active when they are reachable or have \
                         been removed, but no later than {}",
                        behind.join(", "),
                        format_time(deadline)
                    )
                }));
            }
        }
        activate_root(&*self.node, root, number).await?;
        tracing::info!(%root, number, "certificates.root signs");
        Ok(None)
    }

    async fn maintain_declaration(&self, policy: &ResourceId) -> Result<(), CaError> {
        if self.read(|state| state.annotation(policy, CERTIFICATE_ANNOTATION).is_none()) {
            return self
                .commit(CertificateCommand::ForgetDeclaration { policy: policy.clone() })
                .await;
        }
        let result = self.service.declared.maintain_declaration(&*self.node, policy).await;
        if let Some(error) = result
            .as_ref()
            .err()
            .filter(|error| !matches!(error, CaError::Unavailable(_)) && !is_stale(error))
        {
            self.commit(CertificateCommand::ReportDeclaration {
                policy: policy.clone(),
                reason: error.to_string(),
            })
            .await?;
        }
        result
    }

    /// Removes expired rows. One round removes only so many that renewals do not wait.
    async fn sweep(&mut self) -> Result<(), CaError> {
        let now = self.retention_time;
        for _ in 0..STEPS_MAX {
            let commands = self.read(|state| sweep_commands(state, now));
            if commands.is_empty() {
                return Ok(());
            }
            for command in commands {
                commit_deletion(&*self.node, command, now).await?;
            }
        }
        self.swept_at = None;
        Ok(())
    }

    async fn commit(&self, command: CertificateCommand) -> Result<(), CaError> {
        commit(&*self.node, None, of_declared(command)).await.map(drop)
    }
}

/// One command for each CA and account that has expired rows.
fn sweep_commands(state: &State, now: Timestamp) -> Vec<CaCommand> {
    let of_cas = state.service_cas().cas().filter_map(|(ca, _)| {
        let keep = CaSettings::read(state, ca).and_then(Result::ok).map(|settings| settings.keep);
        let before = keep.map_or(Timestamp(now.0 - KEPT_AFTER_END_MS), |keep| now.before(keep));
        state.service_cas().ended_before(ca, before).next()?;
        let ca = ca.clone();
        Some(if ca.is_mesh() {
            CaCommand::SweepCertificates { ca }
        } else {
            of_declared(CertificateCommand::Sweep { ca, before })
        })
    });
    let accounts = state
        .accounts()
        .map(|(account, _)| account)
        .filter(|account| has_expired_acme_rows(state, account, now));
    of_cas
        .chain(accounts.map(|account| {
            CaCommand::Acme(Box::new(AcmeCommand::Sweep { account: account.clone() }))
        }))
        .collect()
}

/// How long the workloads below a root trust the bundles that they have last fetched.
fn longest_refresh_hint(state: &State, root: &CaId) -> Duration {
    let below = declared_cas(state, &root.account)
        .filter(|ca| root_of(state, ca).as_ref() == Some(root) && has_workloads(state, ca));
    let hints = below.map(|ca| {
        CaSettings::read(state, &ca)
            .and_then(Result::ok)
            .map_or(REFRESH_HINT, |one| one.refresh_hint)
    });
    hints.max().unwrap_or_default()
}

/// Whether an account has bindings, orders, or spent nonces and sessions that have expired.
fn has_expired_acme_rows(state: &State, account: &AccountName, now: Timestamp) -> bool {
    let (bindings, orders, spent) = state.service_cas().acme().ended(account, now, 1);
    !(bindings.is_empty() && orders.is_empty() && spent.is_empty())
}
