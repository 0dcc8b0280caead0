//! What the lease job shares with the rest of the leader: its findings about each issuer, and requests for sweeps.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use conclave_api_core::leases::LeaseJobError;
use conclave_api_types::issuer_status::{IssuerStatus, LeftoverUser, SweepResult};
use conclave_common::clock::format_time;
use conclave_domain::model::lease::Phase;
use conclave_domain::model::records::IssuerKey;
use conclave_domain::rules::lease::DatabaseIssuer;
use conclave_domain::state::State;
use conclave_domain::types::time::Timestamp;
use tokio::sync::{Notify, oneshot};

/// How many leftover users a status names.
const NAMED_USERS_MAX: usize = 20;

/// The issuers that this node has worked on since it became the leader.
#[derive(Default)]
pub(crate) struct Issuers(Mutex<BTreeMap<IssuerKey, Arc<IssuerHandle>>>);

/// The way to the worker of one issuer, which need not have started yet.
#[derive(Default)]
pub(crate) struct IssuerHandle {
    pub(crate) wake: Notify,
    findings: Mutex<Findings>,
    requests: Mutex<Vec<SweepRequest>>,
}

/// What is known about a database, but is not in the log.
#[derive(Default)]
pub(crate) struct Findings {
    pub(crate) is_failing: bool,
    pub(crate) last_error: Option<(Timestamp, String)>,
    pub(crate) last_sweep_at: Option<Timestamp>,
    /// Why each of these users could not be dropped.
    pub(crate) leftovers: BTreeMap<String, String>,
    pub(crate) role_risks: Vec<String>,
    pub(crate) replica_risk: Option<String>,
}

pub(crate) struct SweepRequest {
    /// Whether to drop unexpired users with another mark, too.
    pub(crate) all: bool,
    pub(crate) reply: oneshot::Sender<Result<SweepResult, LeaseJobError>>,
}

impl Issuers {
    pub(crate) fn handle(&self, key: &IssuerKey) -> Arc<IssuerHandle> {
        lock(&self.0).entry(key.clone()).or_default().clone()
    }

    pub(crate) fn retain(&self, keep: impl Fn(&IssuerKey) -> bool) {
        lock(&self.0).retain(|key, _| keep(key));
    }

    pub(crate) fn any(&self, holds: impl Fn(&Findings) -> bool) -> bool {
        lock(&self.0).values().any(|handle| holds(&handle.findings()))
    }

    pub(crate) fn status(&self, state: &State, key: IssuerKey, now: Timestamp) -> IssuerStatus {
        let handle = self.handle(&key);
        let findings = handle.findings();
        let count = |phase| saturate(state.leases().count_of_issuer(&key, phase));
        let (last_error_at, last_error) = findings.last_error.clone().unzip();
        IssuerStatus {
            creating: count(Phase::Creating),
            active: count(Phase::Active),
            revoking: count(Phase::Revoking),
            oldest_revoking_seconds: oldest_revoking_seconds(state, &key, now),
            leftover_count: saturate(findings.leftovers.len()),
            leftover_users: findings.named_leftovers(),
            risks: findings.replica_risk.iter().chain(&findings.role_risks).cloned().collect(),
            failing: findings.is_failing,
            last_error,
            last_error_at: last_error_at.map(format_time),
            last_sweep_at: findings.last_sweep_at.map(format_time),
            account: key.account.to_string(),
            name: key.issuer,
        }
    }
}

impl IssuerHandle {
    pub(crate) fn findings(&self) -> MutexGuard<'_, Findings> {
        lock(&self.findings)
    }

    /// The requests that wait for the next sweep. Those whose caller has given up are not carried out later.
    pub(crate) fn requests(&self) -> MutexGuard<'_, Vec<SweepRequest>> {
        let mut requests = lock(&self.requests);
        requests.retain(|request| !request.reply.is_closed());
        requests
    }
}

impl Findings {
    pub(crate) fn named_leftovers(&self) -> Vec<LeftoverUser> {
        let named = self.leftovers.iter().take(NAMED_USERS_MAX);
        named
            .map(|(name, reason)| LeftoverUser { username: name.clone(), reason: reason.clone() })
            .collect()
    }
}

/// The database issuers of all accounts, sorted.
pub(crate) fn database_issuers(state: &State) -> impl Iterator<Item = IssuerKey> {
    state
        .accounts()
        .flat_map(|(account, _)| DatabaseIssuer::all(state, account))
        .map(|(key, _)| key)
}

pub(crate) fn oldest_revoking_seconds(
    state: &State,
    key: &IssuerKey,
    now: Timestamp,
) -> Option<u32> {
    let (_, oldest) = state.leases().of_issuer(key, Phase::Revoking).next()?;
    Some(saturate(now.since(oldest.due().1).as_secs()))
}

pub(crate) fn saturate(number: impl TryInto<u32>) -> u32 {
    number.try_into().unwrap_or(u32::MAX)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
