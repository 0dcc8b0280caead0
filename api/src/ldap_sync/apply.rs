//! Commits the loads of a run.

use std::collections::HashSet;

use conclave_api_core::audit::{AuditEvent, with_audit};
use conclave_api_core::blocking::off_runtime;
use conclave_api_core::credentials::random::unique_id;
use conclave_api_core::error::ApiError;
use conclave_api_core::metrics::SYNC_RUNS;
use conclave_api_core::request::consistency::LEADERLESS_TIME_MAX;
use conclave_api_core::services::Services;
use conclave_api_core::wire::time::milliseconds;
use conclave_api_types::ldap_sync::{SyncOutcome, SyncRun};
use conclave_domain::model::command::{Actor, Command, Envelope, LoadMode};
use conclave_domain::model::outcome::{Outcome, Rejection, Reply};
use conclave_domain::model::records::RequestId;
use conclave_domain::types::digest::{hex, sha256};
use conclave_domain::types::id::ResourceId;
use conclave_domain::types::time::LogIndex;
use conclave_policy::Plan;
use tokio::time::Instant;

use crate::ldap_sync::changes::SyncChanges;
use crate::ldap_sync::error::LdapSyncError;
use crate::ldap_sync::fetch::FetchedDirectory;
use crate::ldap_sync::plan::{Remainder, SyncPlan, plan_sync};
use crate::ldap_sync::profile::SyncProfile;
use crate::ldap_sync::runs::{LOAD_TIME_MIN, SyncRequest, failure_reason};
use crate::policy_load::attempts::attempts;
use crate::policy_load::audit_events::{events_for_changes, events_for_rows};
use crate::policy_load::complete::complete_plan;
use crate::policy_load::forecast::{Forecast, entry_events};
use crate::policy_load::overtaken::{OwnLoads, check_overtaken_except};

/// Most loads of one run.
const LOADS_MAX: usize = 100;

/// The second half of a run: makes the changes and returns the audit events. It must not be
/// cancelled, or a change would be missing in the audit log.
pub(crate) async fn finish_run(
    services: &Services,
    order: &SyncRequest,
    found: Result<FetchedDirectory, LdapSyncError>,
) -> (SyncRun, Vec<AuditEvent>, Result<(), LdapSyncError>) {
    let mut run = SyncRun {
        at: milliseconds(order.at),
        by: order.by.clone(),
        outcome: SyncOutcome::Failed,
        reason: None,
        people: 0,
        groups: 0,
        skipped: 0,
        held: 0,
        created: 0,
        updated: 0,
        removed: 0,
        policy_version: None,
    };
    let mut events = Vec::new();
    let result = match found {
        Ok(found) => {
            let mut loader = Loader {
                services,
                order,
                found: &found,
                run: &mut run,
                pending_events: &mut events,
                own: OwnLoads::default(),
                counted: HashSet::new(),
                remainder: None,
            };
            Box::pin(loader.load_all()).await
        }
        Err(failure) => Err(failure),
    };
    if let Err(failure) = &result {
        let guarded = matches!(failure, LdapSyncError::GuardExceeded(_));
        run.outcome = if guarded { SyncOutcome::Stopped } else { SyncOutcome::Failed };
        run.reason = Some(failure_reason(failure));
    }
    let (outcome, webservice) = (run.outcome.as_str(), &order.webservice);
    metrics::counter!(SYNC_RUNS, "outcome" => outcome).increment(1);
    match &run.reason {
        None => tracing::info!(%webservice, outcome, by = %run.by, "ldap_sync.run"),
        Some(reason) => {
            tracing::warn!(%webservice, outcome, by = %run.by, %reason, "ldap_sync.run");
        }
    }
    (run, events, result)
}

struct Loader<'a> {
    services: &'a Services,
    order: &'a SyncRequest,
    found: &'a FetchedDirectory,
    run: &'a mut SyncRun,
    /// The audit events that were not committed with their loads.
    pending_events: &'a mut Vec<AuditEvent>,
    own: OwnLoads,
    /// The records that count as created or updated. Several loads can change one group.
    counted: HashSet<ResourceId>,
    remainder: Option<Remainder>,
}

impl Loader<'_> {
    async fn load_all(&mut self) -> Result<(), LdapSyncError> {
        for _ in 0..LOADS_MAX {
            if self.load_next().await? {
                let has_loaded = self.run.policy_version.is_some();
                self.run.outcome =
                    if has_loaded { SyncOutcome::Applied } else { SyncOutcome::Unchanged };
                return Ok(());
            }
        }
        Err(LdapSyncError::Invalid(format!(
            "changes remain after {LOADS_MAX} policy loads; run the profile again"
        )))
    }

    /// Makes one load, and returns whether the run is complete.
    async fn load_next(&mut self) -> Result<bool, LdapSyncError> {
        let (services, order, found) = (self.services, self.order, self.found);
        let mut deadline = order.deadline.max(Instant::now() + LOAD_TIME_MIN);
        for _ in attempts(services) {
            services.barrier(deadline.min(Instant::now() + LEADERLESS_TIME_MAX), deadline).await?;
            let mut draft =
                plan_sync(services, found, order.rebind.clone(), self.remainder.take()).await?;
            let changes = &draft.sync_changes;
            (self.run.people, self.run.groups) = (changes.people, changes.groups);
            (self.run.skipped, self.run.held) = (changes.skipped.len(), changes.held);
            check_removals(order, changes)?;
            let Some((plan, text)) = draft.load.take() else { return Ok(true) };
            off_runtime(|| {
                check_overtaken_except(
                    &services.state.current().view(),
                    found.began,
                    &plan,
                    &self.own,
                )
            })?;
            let started = Instant::now();
            if let Some(index) = self.commit(plan, text, deadline).await? {
                return Ok(self.conclude_load(index, draft));
            }
            deadline += started.elapsed();
        }
        Err(ApiError::PolicyConflict { retry_after: 1 }.into())
    }

    /// Counts a committed load, and returns whether the run is complete.
    fn conclude_load(&mut self, index: LogIndex, draft: SyncPlan) -> bool {
        let SyncPlan { sync_changes: mut changes, created, updated, deleted, compared, .. } = draft;
        self.run.created += created.len();
        self.run.updated += updated.iter().filter(|id| !self.counted.contains(*id)).count();
        self.run.removed += std::mem::take(&mut changes.removed).len();
        self.counted.extend(created.into_iter().chain(updated));
        self.own.entries.push(index);
        self.own.deleted.extend(deleted);
        if changes.replaces {
            return false;
        }
        let is_complete = changes.loads.is_empty();
        self.remainder = Some(Remainder { changes, compared, loaded_at: index });
        is_complete
    }

    /// Returns the entry of the load; `None` if another change came first.
    async fn commit(
        &mut self,
        mut plan: Plan,
        text: String,
        deadline: Instant,
    ) -> Result<Option<LogIndex>, LdapSyncError> {
        let (services, order, found) = (self.services, self.order, self.found);
        let (branch, based_on, cipher) =
            (&found.profile.branch, std::mem::take(&mut plan.based_on), services.cipher()?);
        let (changes, _keys) = complete_plan(services, &cipher, plan).await?;
        let newest = services.state.read(|view| {
            let versions = view.state.policy_versions(branch)?;
            versions.last_key_value().map(|(version, _)| *version)
        });
        let next_version = newest.unwrap_or(0) + 1;
        let mut events = events_for_changes(&order.by, branch, &changes);
        set_version(&mut events, branch, next_version);
        let run_event = order.run_event.as_ref().filter(|_| self.run.policy_version.is_none());
        let forecast = Forecast::of(&based_on, &changes);
        let id = RequestId(unique_id().map_err(ApiError::from)?);
        let command = Command::LoadPolicy {
            policy: branch.clone(),
            mode: LoadMode::Update,
            text_sha256: hex(&sha256(text.as_bytes())),
            text,
            changes,
            based_on,
        };
        let (command, is_recorded) = off_runtime(|| {
            let record = |event: &AuditEvent| {
                event.clone().into_record(order.at, &order.request_id, &order.client_ip, None)
            };
            let records: Vec<_> = run_event.into_iter().chain(&events).map(record).collect();
            with_audit(&services.state, services.proposer.status().node_id, &records, command)
        });
        let (index, reply) =
            propose(services, order, &found.profile, id, command, deadline).await?;
        let Some(version) = loaded_version(reply)? else { return Ok(None) };
        if !is_recorded {
            self.pending_events.extend(run_event.cloned());
        }
        // Another load may have taken the number: the records name the right one.
        if !is_recorded || version != next_version {
            set_version(&mut events, branch, version);
            self.pending_events.extend(events);
        }
        self.run.policy_version = Some(version);
        if let Some(forecast) = forecast
            && let Some(entry) = entry_events(services, index, &id).await
        {
            let mut events = events_for_rows(&order.by, &forecast.unforeseen(&entry));
            set_version(&mut events, branch, version);
            self.pending_events.extend(events);
        }
        Ok(Some(LogIndex(index)))
    }
}

fn check_removals(order: &SyncRequest, changes: &SyncChanges) -> Result<(), LdapSyncError> {
    if let Some(reason) = changes.guard.as_ref().filter(|_| !order.force) {
        return Err(LdapSyncError::GuardExceeded(reason.clone()));
    }
    let removed = changes.removed.len();
    if let Some(max) = order.removed_max.filter(|max| removed > *max as usize) {
        return Err(LdapSyncError::GuardExceeded(format!(
            "the run would remove {removed} records, but 'removed_max' is {max}; \
             preview the changes again"
        )));
    }
    Ok(())
}

fn set_version(events: &mut [AuditEvent], branch: &ResourceId, version: u32) {
    for event in events {
        event.policy = Some((branch.to_string(), version));
    }
}

/// `None` if the load must be planned again.
fn loaded_version(reply: Reply) -> Result<Option<u32>, LdapSyncError> {
    match reply {
        Ok(Outcome::PolicyLoaded { version }) => Ok(Some(version)),
        Ok(other) => {
            Err(ApiError::Internal(format!("unexpected response to a policy load: {other:?}"))
                .into())
        }
        Err(Rejection::Stale { .. }) => Ok(None),
        Err(rejection) => Err(LdapSyncError::Invalid(rejection.to_string())),
    }
}

async fn propose(
    services: &Services,
    order: &SyncRequest,
    profile: &SyncProfile,
    request_id: RequestId,
    body: Command,
    deadline: Instant,
) -> Result<(u64, Reply), LdapSyncError> {
    let envelope = Envelope {
        request_id,
        actor: Actor::Role(profile.owner.clone()),
        at: order.at,
        client_ip: order.client_ip.clone(),
        body,
    };
    Ok(services.propose(&envelope, deadline).await?)
}
