//! Schedules the work for one issuer. Every wait runs in a task; the worker only starts tasks and takes their results.
//!
//! A failed step delays only its own lease. If the error may concern the whole database, the worker probes it and starts
//! nothing else until it responds, so an outage costs the same for any number of leases.

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use conclave_control::Backoff;
use conclave_databases::{CONNECTIONS_MAX, DatabaseError, ErrorKind, UserState};
use conclave_domain::model::lease::{CREATE_TIMEOUT, Failure, Lease, LeaseId, Phase, Step};
use conclave_domain::model::records::IssuerKey;
use conclave_domain::state::State;
use conclave_domain::types::time::Timestamp;
use tokio::task::{JoinError, JoinSet};
use tokio::time::{Instant, sleep};

use super::connector::Connector;
use super::gauges::Gauges;
use super::log::{LeaseLog, STEPS_MAX};
use super::records;
use super::roles::FailedRole;
use super::survey::{Survey, survey};
use super::sweeper::{Removal, SWEEP_INTERVAL, SWEEP_SOON, Stage, Sweeper};
use crate::running_node::issuers::IssuerHandle;

/// How often pauses and deadlines are checked while there is unfinished work.
const TICK: Duration = Duration::from_millis(250);
/// A drop may wait for a lock in the database, so drops never take all connections.
const DROPS_MAX: usize = CONNECTIONS_MAX - 1;
/// A sweep pauses while so many users wait for working replicas, because revocations join the same queue.
const REPLICA_BACKLOG_MAX: usize = 64;
/// How long a request waits if the issuer's login is rejected, as it is for a moment during a rotation.
const LOGIN_GRACE: Duration = Duration::from_secs(3);

pub(super) struct Worker {
    log: LeaseLog,
    key: IssuerKey,
    handle: Arc<IssuerHandle>,
    connector: Arc<Connector>,
    gauges: Gauges,
    sweeper: Sweeper,
    tasks: Tasks,
    /// The users with a step that is running or not yet committed.
    busy: HashSet<String>,
    /// The leases whose last step has failed.
    delayed: HashMap<(LeaseId, Phase), Backoff>,
    /// The next leases to revoke, and when the state may be searched for more.
    revocations: (VecDeque<LeaseId>, Instant),
    /// Results that wait for the next log entry, which they share.
    finished: Vec<Finished>,
    outage: Option<Outage>,
    failed_roles: Vec<FailedRole>,
    has_failed_replica: bool,
}

/// Each kind has its own limit, so a flood of one kind cannot starve another.
#[derive(Default)]
struct Tasks {
    creations: JoinSet<(LeaseId, String, Result<Step, DatabaseError>)>,
    locks: JoinSet<(LeaseId, String, Locked)>,
    /// Not limited, so that no revocation waits for a replica before it reaches the other servers. A user that a
    /// sweep has found has no lease.
    replicas: JoinSet<(Option<LeaseId>, String, Result<(), DatabaseError>)>,
    drops: JoinSet<(String, Locked)>,
    survey: JoinSet<Result<Option<Survey>, DatabaseError>>,
    replica_check: JoinSet<Result<Option<String>, DatabaseError>>,
    probe: JoinSet<Result<(), DatabaseError>>,
    commit: JoinSet<Vec<Finished>>,
}

/// The user's state on the primary, if its sessions on the replicas remain to be ended.
type Locked = Result<Option<UserState>, DatabaseError>;

struct Finished {
    id: LeaseId,
    username: String,
    step: Step,
    /// Whether the user is locked, and is to be dropped once its lease is removed.
    is_locked: bool,
}

/// A suspected outage, which a failed probe confirms.
#[derive(Default)]
struct Outage {
    backoff: Backoff,
    error: Option<DatabaseError>,
    /// The pending revocations at the last probe. If there are more, a request may be waiting.
    revoking: usize,
}

impl Worker {
    pub(super) async fn keep_running(log: LeaseLog, key: IssuerKey) {
        loop {
            if let Err(error) = Self::new(log.clone(), key.clone()).run().await {
                tracing::error!(%error, account = %key.account, issuer = key.issuer, "lease.worker failed; restarting");
            }
            sleep(SWEEP_SOON).await;
        }
    }

    fn new(log: LeaseLog, key: IssuerKey) -> Self {
        let handle = log.node.issuers.handle(&key);
        Self {
            connector: Connector::new(&log.node, &key),
            gauges: Gauges::new(key.clone()),
            sweeper: Sweeper::new(handle.clone()),
            tasks: Tasks::default(),
            busy: HashSet::new(),
            delayed: HashMap::new(),
            revocations: (VecDeque::new(), Instant::now()),
            finished: Vec::new(),
            outage: None,
            failed_roles: Vec::new(),
            has_failed_replica: false,
            log,
            key,
            handle,
        }
    }

    /// Returns only if a task panics.
    async fn run(mut self) -> Result<(), JoinError> {
        let log = self.log.clone();
        loop {
            let pause = log.control.state().read(|view| self.start_tasks(view.state, log.now()));
            tokio::select! {
                Some(done) = self.tasks.creations.join_next() => self.created(done?),
                Some(done) = self.tasks.locks.join_next() => self.locked(done?),
                Some(done) = self.tasks.replicas.join_next() => self.left_replicas(done?),
                Some(done) = self.tasks.drops.join_next() => self.dropped(done?),
                Some(done) = self.tasks.survey.join_next() => self.surveyed(done?),
                Some(done) = self.tasks.replica_check.join_next() => self.checked_replicas(done?),
                Some(done) = self.tasks.probe.join_next() => self.probed(done?),
                Some(done) = self.tasks.commit.join_next() => self.committed(done?),
                () = self.handle.wake.notified() => {}
                () = sleep(pause) => {}
            }
        }
    }

    /// Returns how long the worker may sleep.
    fn start_tasks(&mut self, state: &State, now: Timestamp) -> Duration {
        if !self.connector.is_current(state) {
            self.connector = Connector::new(&self.log.node, &self.key);
            self.tasks.probe = JoinSet::new();
            self.tasks.replica_check = JoinSet::new();
            self.checked_replicas(Ok(None));
            self.retry_everything();
        }
        self.start_commit(state, now);
        // An issuer whose variables are still to be set is not a problem until it is used.
        let is_unused = !self.connector.is_configured()
            && !state.leases().has_issuer(&self.key)
            && !self.sweeper.is_requested();
        if self.outage.is_some() {
            self.start_probe(state);
        } else if !is_unused {
            self.start_creations(state, now);
            self.start_locks(state);
            self.start_sweeping();
        }
        let is_failing =
            self.outage_error().is_some() || !self.delayed.is_empty() || self.sweeper.is_failing();
        self.handle.findings().is_failing =
            is_failing || self.has_failed_replica || !self.failed_roles.is_empty();
        self.gauges.publish(state, &self.handle.findings(), now);
        match (is_unused, is_failing) {
            (true, _) => SWEEP_INTERVAL,
            (false, true) => TICK,
            (false, false) => self.time_to_next_work(state, now).max(TICK),
        }
    }

    fn time_to_next_work(&self, state: &State, now: Timestamp) -> Duration {
        let first = Phase::ALL
            .iter()
            .filter_map(|phase| state.leases().of_issuer(&self.key, *phase).next());
        first
            .map(|(_, lease)| lease.due().1.since(now))
            .fold(self.sweeper.time_to_next_sweep(), Duration::min)
    }

    fn start_commit(&mut self, state: &State, now: Timestamp) {
        if !self.tasks.commit.is_empty() {
            return;
        }
        let mut batch = std::mem::take(&mut self.finished);
        let overdue =
            [Phase::Creating, Phase::Failed, Phase::Active].into_iter().flat_map(|phase| {
                state.leases().of_issuer(&self.key, phase).map_while(|(id, lease)| {
                    let step = self.overdue_step(lease, now)?;
                    Some(Finished { id, username: lease.username.clone(), step, is_locked: false })
                })
            });
        batch.extend(overdue.filter(|one| !self.busy.contains(&one.username)).take(STEPS_MAX));
        if batch.is_empty() {
            return;
        }
        self.busy.extend(batch.iter().map(|one| one.username.clone()));
        let steps: Vec<_> = batch.iter().map(|one| (one.id, one.step.clone())).collect();
        let log = self.log.clone();
        self.tasks.commit.spawn(async move {
            log.commit(&steps).await;
            batch
        });
    }

    /// The step that time alone has made due.
    fn overdue_step(&self, lease: &Lease, now: Timestamp) -> Option<Step> {
        let (phase, due) = lease.due();
        let (delay, step) = match (phase, self.outage_error()) {
            (Phase::Creating, Some(error)) if error.kind() == ErrorKind::Unavailable => {
                (CREATE_TIMEOUT, Step::Fail(Failure::Unreachable))
            }
            (Phase::Creating, Some(error)) => (LOGIN_GRACE, refusal(error)),
            (Phase::Creating, None) => (CREATE_TIMEOUT, Step::Fail(Failure::TimedOut)),
            (Phase::Active, _) => (Duration::ZERO, Step::Expire),
            (Phase::Failed, _) => (Duration::ZERO, Step::Remove),
            (Phase::Revoking, _) => return None,
        };
        (due.after(delay) <= now).then_some(step)
    }

    fn start_creations(&mut self, state: &State, now: Timestamp) {
        for (id, lease) in state.leases().of_issuer(&self.key, Phase::Creating) {
            if self.tasks.creations.len() == CONNECTIONS_MAX {
                break;
            }
            if self.is_ready(id, lease) && self.overdue_step(lease, now).is_none() {
                self.busy.insert(lease.username.clone());
                let (connector, lease) = (self.connector.clone(), lease.clone());
                self.tasks.creations.spawn(async move {
                    let result = connector.create_user(id, &lease).await;
                    (id, lease.username, result)
                });
            }
        }
    }

    fn start_locks(&mut self, state: &State) {
        while self.tasks.locks.len() < CONNECTIONS_MAX
            && let Some(id) = self.next_revocation(state)
        {
            let Some(name) = state.leases().get(id).map(|lease| lease.username.clone()) else {
                continue;
            };
            self.busy.insert(name.clone());
            let connector = self.connector.clone();
            self.tasks.locks.spawn(async move {
                let result = connector.begin_revocation(&name).await;
                (id, name, result)
            });
        }
    }

    fn next_revocation(&mut self, state: &State) -> Option<LeaseId> {
        let (queue, search_at) = &self.revocations;
        if queue.is_empty() && *search_at <= Instant::now() {
            let leases = state.leases();
            self.delayed.retain(|(id, phase), _| {
                leases.get(*id).is_some_and(|lease| lease.due().0 == *phase)
            });
            let ready = leases
                .of_issuer(&self.key, Phase::Revoking)
                .filter(|(id, lease)| self.is_ready(*id, lease));
            // The search passes over all delayed leases, which may be many.
            let pause = if self.delayed.is_empty() { Duration::ZERO } else { TICK };
            self.revocations = (ready.map(|(id, _)| id).collect(), Instant::now() + pause);
        }
        self.revocations.0.pop_front()
    }

    fn is_ready(&self, id: LeaseId, lease: &Lease) -> bool {
        !self.busy.contains(&lease.username)
            && self.delayed.get(&(id, lease.due().0)).is_none_or(Backoff::is_due)
    }

    fn start_sweeping(&mut self) {
        if self.sweeper.begin() {
            if self.sweeper.serves_request() {
                self.connector.resume_logins();
            }
            let (log, connector) = (self.log.clone(), self.connector.clone());
            let failed_roles = self.failed_roles.clone();
            self.tasks.survey.spawn(async move { survey(&log, &connector, &failed_roles).await });
        }
        while self.tasks.drops.len() < DROPS_MAX
            && (self.tasks.replicas.len() < REPLICA_BACKLOG_MAX || self.has_failed_replica)
            && let Some(removal) = self.sweeper.next_removal(|name| !self.busy.contains(name))
        {
            let (log, connector) = (self.log.clone(), self.connector.clone());
            self.tasks.drops.spawn(async move {
                let result = remove_user(&log, &connector, &removal).await;
                (removal.name, result)
            });
        }
    }

    fn start_replicas(&mut self, id: Option<LeaseId>, username: String, on_primary: UserState) {
        self.connector.expedite_logins();
        let connector = self.connector.clone();
        self.tasks.replicas.spawn(async move {
            let result = connector.end_replica_sessions(&username, on_primary).await;
            (id, username, result)
        });
    }

    fn start_probe(&mut self, state: &State) {
        let Some(outage) = self.outage.as_mut().filter(|_| self.tasks.probe.is_empty()) else {
            return;
        };
        let [creating, revoking] = [Phase::Creating, Phase::Revoking]
            .map(|phase| state.leases().count_of_issuer(&self.key, phase));
        let has_request = creating > 0 || revoking > outage.revoking || self.sweeper.is_requested();
        if outage.backoff.is_due() || has_request && outage.backoff.is_due_for_request() {
            outage.revoking = revoking;
            if self.sweeper.begin_probe() {
                self.connector.resume_logins();
            } else if revoking > 0 {
                self.connector.expedite_logins();
            }
            let connector = self.connector.clone();
            self.tasks.probe.spawn(async move { connector.probe().await });
        }
    }

    fn created(&mut self, (id, username, result): (LeaseId, String, Result<Step, DatabaseError>)) {
        let step = match result.inspect_err(|error| self.report("create a user", error)) {
            Ok(step) => step,
            Err(error) if error.is_refusal() => refusal(&error),
            Err(_) => return self.delay(id, Phase::Creating, &username),
        };
        self.finished.push(Finished { id, username, step, is_locked: false });
    }

    fn locked(&mut self, (id, username, result): (LeaseId, String, Locked)) {
        match result {
            Ok(None) => {
                self.finished.push(Finished { id, username, step: Step::Remove, is_locked: true });
            }
            Ok(Some(on_primary)) => self.start_replicas(Some(id), username, on_primary),
            Err(error) => {
                self.report(&format!("lock user {username}"), &error);
                self.delay(id, Phase::Revoking, &username);
            }
        }
    }

    fn left_replicas(
        &mut self,
        (id, username, result): (Option<LeaseId>, String, Result<(), DatabaseError>),
    ) {
        if let Err(error) = result {
            self.record(&format!("terminate the sessions of user {username}"), &error);
            return match id {
                Some(id) => self.delay(id, Phase::Revoking, &username),
                None => self.sweeper.removed(username, Some(&error), self.log.now()),
            };
        }
        let Some(id) = id else { return self.sweeper.left_replicas(username) };
        let connector = self.connector.clone();
        self.tasks.locks.spawn(async move {
            let result = connector.lock_user(&username).await.map(|()| None);
            (id, username, result)
        });
    }

    fn committed(&mut self, batch: Vec<Finished>) {
        for Finished { username, step, is_locked, .. } in batch {
            self.busy.remove(&username);
            if is_locked {
                self.sweeper.remove(Removal { name: username, stage: Stage::Revoked });
            } else if step == Step::Remove {
                // The user of a failed lease may exist nevertheless.
                self.sweeper.sweep_within(SWEEP_SOON);
            }
        }
    }

    fn dropped(&mut self, (name, result): (String, Locked)) {
        if let Ok(Some(on_primary)) = result {
            return self.start_replicas(None, name, on_primary);
        }
        let error = result.err().inspect(|error| self.report(&format!("drop user {name}"), error));
        self.sweeper.removed(name, error.as_ref(), self.log.now());
    }

    fn surveyed(&mut self, result: Result<Option<Survey>, DatabaseError>) {
        let now = self.log.now();
        match result.inspect_err(|error| self.report("list users", error)) {
            Ok(Some(survey)) => {
                for (action, error) in survey.failed_roles.iter().map(FailedRole::report) {
                    self.report(&action, error);
                }
                self.failed_roles.clone_from(&survey.failed_roles);
                self.handle.findings().role_risks.clone_from(&survey.role_risks);
                self.sweeper.surveyed(&survey, |name| self.connector.is_own_user(name), now);
                if self.tasks.replica_check.is_empty() {
                    let connector = self.connector.clone();
                    self.tasks.replica_check.spawn(async move { connector.check_replicas().await });
                }
            }
            Ok(None) => self.sweeper.begin_again(),
            Err(error) => self.sweeper.survey_failed(&error),
        }
    }

    fn checked_replicas(&mut self, result: Result<Option<String>, DatabaseError>) {
        self.has_failed_replica = result.is_err();
        match result {
            Ok(risk) => self.handle.findings().replica_risk = risk,
            Err(error) => self.record("check the replicas", &error),
        }
    }

    fn probed(&mut self, result: Result<(), DatabaseError>) {
        match result {
            Ok(()) if self.outage_error().is_some() => self.retry_everything(),
            Ok(()) => self.outage = None,
            Err(error) => {
                self.report("connect", &error);
                self.sweeper.probe_failed(&error);
                let outage = self.outage.get_or_insert_default();
                outage.backoff.fail();
                outage.error = Some(error);
            }
        }
    }

    /// After an outage or a change of settings, the database may have other users than before.
    fn retry_everything(&mut self) {
        self.outage = None;
        self.delayed.clear();
        self.sweeper.sweep_within(Duration::ZERO);
    }

    fn delay(&mut self, id: LeaseId, phase: Phase, username: &str) {
        self.busy.remove(username);
        self.delayed.entry((id, phase)).or_default().fail();
    }

    fn outage_error(&self) -> Option<&DatabaseError> {
        self.outage.as_ref()?.error.as_ref()
    }

    /// Records an error of the primary, which may be the sign of an outage.
    fn report(&mut self, action: &str, error: &DatabaseError) {
        self.record(action, error);
        if !error.is_refusal() {
            self.outage.get_or_insert_default();
        }
    }

    fn record(&self, action: &str, error: &DatabaseError) {
        let text = format!("failed to {action}: {error}");
        tracing::warn!(account = %self.key.account, issuer = self.key.issuer, error = text, "lease.database");
        self.handle.findings().last_error = Some((self.log.now(), text));
    }
}

async fn remove_user(log: &LeaseLog, connector: &Connector, removal: &Removal) -> Locked {
    let name = &removal.name;
    match removal.stage {
        Stage::Revoked => return connector.drop_user(name).await.map(|()| None),
        Stage::LeftReplicas => connector.lock_user(name).await?,
        Stage::Found => {
            if let Some(on_primary) = connector.begin_revocation(name).await? {
                return Ok(Some(on_primary));
            }
        }
    }
    connector.drop_user(name).await?;
    log.audit(&[records::of_swept_user(&connector.key, name, log.now())]).await;
    Ok(None)
}

fn refusal(error: &DatabaseError) -> Step {
    let code = error.code().unwrap_or("InvalidIssuer").to_owned();
    Step::Fail(Failure::Refused { code, message: error.to_string() })
}
