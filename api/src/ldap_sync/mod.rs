//! LDAP Sync: creates users and groups in policy from those of a directory, one way, without
//! passwords.
//!
//! ```text
//! profile (policy) → directory, in pages → its content → the changes, as policy text
//!   → planned like any load → guard → loaded with the owner's permissions → run saved
//! ```
//! The whole directory is read before anything changes, and the first policy load makes all removals. Further loads
//! follow only to create a replaced record again, or if the users do not fit into one. Any node can run it at any time;
//! of two runs at once, the second finds nothing to do.
//!
//! Past runs are versions of the profile's variable `runs`, so every leader knows when the next one
//! is due. A scheduled run is written to the audit log before it is saved there.

mod changes;
mod directory_snapshot;
mod dry_run;
mod error;
mod matching;
mod profile;
mod runs;
mod ssh_keys;
mod synced;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use conclave_api_types::ldap_sync::{
    LdapSyncDraft, LdapTestRequest, LdapTestResult, SyncOutcome, SyncRun,
};
use conclave_domain::access::rbac;
use conclave_domain::model::command::{Actor, Command, Envelope, LoadMode};
use conclave_domain::model::event::Event;
use conclave_domain::model::outcome::{Outcome, Rejection, Reply};
use conclave_domain::model::records::RequestId;
use conclave_domain::types::budget::Budget;
use conclave_domain::types::id::{AccountName, ResourceId, RoleId};
use conclave_domain::types::time::LogIndex;
use conclave_policy::{LoadRequest, Plan};
use tokio::time::Instant;

pub(crate) use self::matching::Rebind;
use self::profile::SyncProfile;
use self::runs::{LOAD_TIME_MIN, failure_reason};
pub(crate) use self::runs::{SyncRequest, past_runs, save_run};
use conclave_api_core::audit::{AuditEvent, with_audit};
use conclave_api_core::blocking::off_runtime;
use conclave_api_core::commit::Pace;
use conclave_api_core::credentials::random::fill_random;
use conclave_api_core::error::ApiError;
use conclave_api_core::metrics::SYNC_RUNS;
use conclave_api_core::ports::RaftRole;
use conclave_api_core::request::consistency::LEADERLESS_TIME_MAX;
use conclave_api_core::services::Services;
use conclave_api_core::wire::time::milliseconds;
use conclave_api_types::ldap_sync::SkippedEntry;
use conclave_domain::types::digest::{hex, sha256};
use conclave_outbound::ldap::client::DirectoryError;
use conclave_outbound::ldap::entry::DirectoryEntry;

use crate::ldap_sync::changes::SyncChanges;
use crate::ldap_sync::directory_snapshot::DirectorySnapshot;
use crate::ldap_sync::matching::Baseline;
use crate::ldap_sync::synced::{SyncedRecords, synced_records};
use crate::policy_load::audit_events;
use crate::policy_load::complete::complete_plan;
use crate::policy_load::overtaken::check_overtaken_except;
use crate::policy_load::plan::{PlanError, plan_load};
use error::LdapSyncError;

/// Time limit of a scheduled run.
const RUN_TIME_MAX: Duration = Duration::from_mins(5);
/// How often a run is planned again when others change the account at the same time.
const ATTEMPTS_MAX: usize = 8;
/// Most loads of one run.
const LOADS_MAX: usize = 100;

/// What a run would do, planned on the current state.
pub(crate) struct SyncPlan {
    sync_changes: SyncChanges,
    /// `None` if there is nothing to change.
    plan: Option<Plan>,
    created: Vec<ResourceId>,
    updated: Vec<ResourceId>,
    deleted: Vec<ResourceId>,
}

impl SyncPlan {
    fn new(proposal: SyncChanges, plan: Option<Plan>) -> Self {
        let changes = plan.as_ref().map_or(&[][..], |plan| plan.changes.as_slice());
        let of = |pick: fn(&Event) -> Option<&ResourceId>| -> BTreeSet<ResourceId> {
            changes.iter().filter_map(pick).cloned().collect()
        };
        let created = of(|change| {
            let Event::ResourceAdded { resource, .. } = change else { return None };
            Some(resource)
        });
        let deleted = of(|change| {
            let Event::ResourceRemoved { resource } = change else { return None };
            Some(resource)
        });
        let updated = of(|change| {
            if let Event::MembershipAdded { key, .. } | Event::MembershipRemoved { key } = change {
                return Some(&key.role);
            }
            let (Event::AnnotationSet { resource, .. }
            | Event::OwnerChanged { resource, .. }
            | Event::RestrictionChanged { role: resource, .. }) = change
            else {
                return None;
            };
            Some(resource)
        });
        let updated = updated
            .into_iter()
            .filter(|id| !created.contains(id) && !deleted.contains(id))
            .collect();
        let plan = plan.filter(|plan| !plan.changes.is_empty());
        let (created, deleted) = (created.into_iter().collect(), deleted.into_iter().collect());
        Self { sync_changes: proposal, plan, created, updated, deleted }
    }

    /// The plan as the API shows it.
    pub(crate) fn to_draft(&self) -> LdapSyncDraft {
        let names =
            |ids: &[ResourceId]| -> Vec<String> { ids.iter().map(ToString::to_string).collect() };
        let proposal = &self.sync_changes;
        LdapSyncDraft {
            ok: true,
            policy: proposal.policy.clone(),
            changes: if self.plan.is_some() { proposal.changes.clone() } else { String::new() },
            created: [names(&self.created), names(&proposal.created_later)].concat(),
            updated: [names(&self.updated), names(&proposal.updated_later)].concat(),
            deleted: names(&self.deleted),
            removed: names(&proposal.removed),
            revoked: proposal.revoked,
            people: proposal.people,
            groups: proposal.groups,
            skipped: proposal.skipped.clone(),
            notes: proposal.notes.clone(),
            unknown_members: proposal.unknown_members,
            guard: proposal.guard.clone(),
        }
    }

    /// The whole policy.
    pub(crate) fn policy(&self) -> &str {
        &self.sync_changes.policy
    }

    /// The skipped entries.
    pub(crate) fn skipped(&self) -> &[SkippedEntry] {
        &self.sync_changes.skipped
    }

    /// A short summary.
    pub(crate) fn summary(&self) -> String {
        let SyncChanges { people, groups, skipped, .. } = &self.sync_changes;
        format!("{people} users, {groups} groups, {} skipped", skipped.len())
    }
}

/// The webservice of a profile.
pub(crate) fn webservice(account: &AccountName, name: &str) -> Option<ResourceId> {
    profile::profile_webservice(account, name)
}

/// A profile, and the content of its directory.
pub(crate) struct FetchedDirectory {
    profile: Arc<SyncProfile>,
    /// The users and the groups.
    entries: Arc<[Vec<DirectoryEntry>; 2]>,
    /// The applied index before the directory was read. The entries may be older than any later change.
    began: LogIndex,
}

/// The first half of a run: reads the directory. It changes nothing and can be cancelled.
///
/// # Errors
/// [`LdapSyncError`].
pub(crate) async fn fetch_directory(
    services: &Services,
    webservice: &ResourceId,
    deadline: Instant,
) -> Result<FetchedDirectory, LdapSyncError> {
    fetch_by_profile(services, SyncProfile::read(services, webservice)?, deadline).await
}

async fn fetch_by_profile(
    services: &Services,
    profile: SyncProfile,
    deadline: Instant,
) -> Result<FetchedDirectory, LdapSyncError> {
    let (profile, began) = (Arc::new(profile), services.state.read(|view| view.applied));
    let fetched = tokio::time::timeout_at(deadline, fetch_entries(services, &profile)).await;
    let entries = Arc::new(fetched.unwrap_or_else(|_elapsed| {
        let reason = "the search timed out before all entries were returned".to_owned();
        Err(LdapSyncError::Directory(DirectoryError::timeout(reason)))
    })?);
    Ok(FetchedDirectory { profile, entries, began })
}

/// What a preview tries: other filters than those of the profile, and rebinding.
#[derive(Debug, Default)]
pub(crate) struct Trial {
    pub(crate) users: Option<String>,
    pub(crate) groups: Option<String>,
    pub(crate) rebind: Rebind,
}

/// What a run would do now.
///
/// # Errors
/// [`LdapSyncError`].
pub(crate) async fn preview(
    services: &Arc<Services>,
    webservice: &ResourceId,
    trial: Trial,
    deadline: Instant,
) -> Result<SyncPlan, LdapSyncError> {
    let mut profile = SyncProfile::read(services, webservice)?;
    profile.people.1 = trial.users.unwrap_or(profile.people.1);
    profile.groups.1 = trial.groups.unwrap_or(profile.groups.1);
    plan_sync(services, &fetch_by_profile(services, profile, deadline).await?, trial.rebind).await
}

/// Tests a profile that is not in policy.
///
/// # Errors
/// [`LdapSyncError`].
pub(crate) async fn test_unsaved(
    services: &Services,
    webservice: &ResourceId,
    owner: RoleId,
    request: &LdapTestRequest,
) -> Result<LdapTestResult, LdapSyncError> {
    let profile = SyncProfile::from_request(services, webservice, owner, request)?;
    if !request.search && request.login.is_none() {
        dry_run::check_servers(services, profile).await?;
        return Ok(LdapTestResult::default());
    }
    let [people, groups] = fetch_entries(services, &profile).await?;
    let baseline = Baseline {
        known: &SyncedRecords::new(),
        rebind: &Rebind::Nothing,
        now: services.clock.now(),
    };
    let snapshot = DirectorySnapshot::from_entries(&profile.mapping, baseline, &people, &groups);
    let user = match &request.login {
        Some(login) => Some(dry_run::check_login(services, profile, &snapshot, login).await?),
        None => None,
    };
    Ok(dry_run::summarize(snapshot, user))
}

/// Reads the users and the groups.
async fn fetch_entries(
    services: &Services,
    profile: &SyncProfile,
) -> Result<[Vec<DirectoryEntry>; 2], LdapSyncError> {
    let outbound = &services.lookups;
    let mut session = profile.directory.open(outbound).await.map_err(LdapSyncError::Directory)?;
    let known = off_runtime(|| synced_records(services.state.current().view().state, profile));
    let [of_people, of_groups] = DirectorySnapshot::attributes(&profile.mapping, &known);
    let mut found = Vec::with_capacity(2);
    for ((base, filter), attributes) in [(&profile.people, of_people), (&profile.groups, of_groups)]
    {
        let listing =
            session.search_all(outbound, base, filter, &attributes, profile.page_size).await;
        let entries =
            listing.map_err(LdapSyncError::Directory)?.into_iter().map(DirectoryEntry::from);
        found.push(entries.collect::<Vec<_>>());
    }
    let groups = found.pop().unwrap_or_default();
    let people = found.pop().unwrap_or_default();
    if let Some(name) = &profile.mapping.stable_id
        && !people.is_empty()
        && people.iter().all(|entry| entry.id(name).is_none())
    {
        return Err(LdapSyncError::Invalid(format!(
            "ldap-sync/id_attribute is {name:?}, but no user has exactly one value for it; name an attribute that the bind user can read"
        )));
    }
    Ok([people, groups])
}

/// Compares the content of the directory with the current state.
async fn plan_sync(
    services: &Arc<Services>,
    found: &FetchedDirectory,
    rebind: Rebind,
) -> Result<SyncPlan, LdapSyncError> {
    let (state, profile, entries) =
        (services.state.clone(), found.profile.clone(), found.entries.clone());
    let now = services.clock.now();
    let rules = services.settings().rules_for_policies();
    let depth_max = services.settings().group_depth_max;
    let work = move || {
        let version = state.current();
        let proposal = {
            let state = version.view().state;
            if state.resource(&profile.branch).is_none() && profile.branch.identifier() != "root" {
                return Err(LdapSyncError::Invalid(format!(
                    "policy {} not found; declare it and grant {} the 'update' privilege on it",
                    profile.branch.identifier(),
                    profile.owner
                )));
            }
            if !rbac::is_allowed(state, &profile.owner, "update", &profile.branch) {
                return Err(LdapSyncError::Invalid(format!(
                    "the profile owner {} is not allowed to update {}; grant it the \
                     'update' privilege on that policy",
                    profile.owner, profile.branch
                )));
            }
            let (known, [people, groups]) = (synced_records(state, &profile), &*entries);
            if let Rebind::Only(id) = &rebind
                && known.values().all(|record| record.id != *id)
            {
                return Err(LdapSyncError::Invalid(format!(
                    "'rebind_only' is {id}, which this profile has not imported; specify an ID from the preview"
                )));
            }
            let baseline = Baseline { known: &known, rebind: &rebind, now };
            let snapshot =
                DirectorySnapshot::from_entries(&profile.mapping, baseline, people, groups);
            changes::compute_changes(state, &profile, &snapshot, &known)
        };
        let plan = if proposal.changes.is_empty() {
            None
        } else {
            let request = LoadRequest {
                policy: &profile.branch,
                mode: LoadMode::Update,
                text: &proposal.changes,
                actor: (&profile.owner).into(),
                rules,
            };
            let planned =
                plan_load(version.view().state, &request, &mut None, depth_max, Budget::UNLIMITED);
            let plan = planned.map_err(|error| match error {
                PlanError::Policy(error) => LdapSyncError::Invalid(format!(
                    "the generated policy cannot be loaded: {error}"
                )),
                PlanError::Refused(refusal) => refusal.into(),
            })?;
            Some(plan)
        };
        Ok(SyncPlan::new(proposal, plan))
    };
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|error| ApiError::Internal(format!("cannot plan the sync: {error}")))?
}

/// The second half of a run: makes the changes and returns the audit events. It must not be
/// cancelled, or a change would be missing in the audit log.
pub(crate) async fn finish_run(
    services: &Arc<Services>,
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
        created: 0,
        updated: 0,
        removed: 0,
        policy_version: None,
    };
    let mut events = Vec::new();
    let result = match found {
        Ok(found) => apply_changes(services, order, &found, &mut run, &mut events).await,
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

async fn apply_changes(
    services: &Arc<Services>,
    order: &SyncRequest,
    found: &FetchedDirectory,
    run: &mut SyncRun,
    pending_events: &mut Vec<AuditEvent>,
) -> Result<(), LdapSyncError> {
    let mut deleted = BTreeSet::new();
    for _ in 0..LOADS_MAX {
        if load_next(services, order, found, &mut deleted, run, pending_events).await? {
            run.outcome = if run.policy_version.is_some() {
                SyncOutcome::Applied
            } else {
                SyncOutcome::Unchanged
            };
            return Ok(());
        }
    }
    Err(LdapSyncError::Invalid(format!(
        "changes remain after {LOADS_MAX} policy loads; run the profile again"
    )))
}

/// Makes one load, and returns whether the run is complete. `deleted` collects what its loads have deleted.
async fn load_next(
    services: &Arc<Services>,
    order: &SyncRequest,
    found: &FetchedDirectory,
    deleted: &mut BTreeSet<ResourceId>,
    run: &mut SyncRun,
    pending_events: &mut Vec<AuditEvent>,
) -> Result<bool, LdapSyncError> {
    let FetchedDirectory { profile, began, .. } = found;
    let run_event = order.run_event.as_ref().filter(|_| run.policy_version.is_none());
    let mut deadline = order.deadline.max(Instant::now() + LOAD_TIME_MIN);
    for conflicts in 0..ATTEMPTS_MAX {
        services.barrier(deadline.min(Instant::now() + LEADERLESS_TIME_MAX), deadline).await?;
        let cipher = services.cipher()?;
        let draft = plan_sync(services, found, order.rebind.clone()).await?;
        let proposal = &draft.sync_changes;
        (run.people, run.groups) = (proposal.people, proposal.groups);
        run.skipped = proposal.skipped.len();
        if let Some(reason) = proposal.guard.as_ref().filter(|_| !order.force) {
            return Err(LdapSyncError::GuardExceeded(reason.clone()));
        }
        let (created, updated) = (draft.created.len(), draft.updated.len());
        let removed = proposal.removed.len();
        if let Some(max) = order.removed_max.filter(|max| removed > *max as usize) {
            return Err(LdapSyncError::GuardExceeded(format!(
                "the run would remove {removed} records, but 'removed_max' is {max}; \
                 preview the changes again"
            )));
        }
        let SyncPlan { sync_changes: proposal, plan, deleted: deleted_now, .. } = draft;
        let Some(plan) = plan else { return Ok(true) };
        let is_last = proposal.created_later.is_empty() && proposal.updated_later.is_empty();
        off_runtime(|| {
            check_overtaken_except(&services.state.current().view(), *began, &plan, deleted)
        })?;
        let based_on = plan.based_on;
        let (changes, _keys) = complete_plan(services, &cipher, plan).await?;
        let newest = services.state.read(|view| {
            let versions = view.state.policy_versions(&profile.branch)?;
            versions.last_key_value().map(|(version, _)| *version)
        });
        let next_version = newest.unwrap_or(0) + 1;
        let events = |version| {
            let mut events = audit_events::events_for_changes(&order.by, &profile.branch, &changes);
            for event in &mut events {
                event.policy = Some((profile.branch.to_string(), version));
            }
            events
        };
        let events_of_next = events(next_version);
        let record = |event: &AuditEvent| {
            event.clone().into_record(order.at, &order.request_id, &order.client_ip, None)
        };
        let records: Vec<_> = run_event.into_iter().chain(&events_of_next).map(record).collect();
        let command = Command::LoadPolicy {
            policy: profile.branch.clone(),
            mode: LoadMode::Update,
            text_sha256: hex(&sha256(proposal.changes.as_bytes())),
            text: proposal.changes,
            changes: changes.clone(),
            based_on,
        };
        let node = services.proposer.status().node_id;
        let (command, is_recorded) = with_audit(&services.state, node, &records, command);
        let (pace, started) = (Pace::after_conflicts(conflicts), Instant::now());
        let reply = propose(services, order, profile, command, pace, deadline).await?;
        match reply {
            Ok(Outcome::PolicyLoaded { version }) => {
                if !is_recorded {
                    pending_events.extend(run_event.cloned());
                }
                // A load without changes may have taken the number: the records name the right one.
                if !is_recorded || version != next_version {
                    pending_events.extend(events(version));
                }
                run.created += created;
                run.updated += updated;
                run.removed += removed;
                run.policy_version = Some(version);
                deleted.extend(deleted_now);
                return Ok(is_last);
            }
            Ok(other) => {
                return Err(ApiError::Internal(format!(
                    "unexpected response to a policy load: {other:?}"
                ))
                .into());
            }
            // Another change came first: plan again.
            Err(Rejection::Stale { .. }) => deadline += started.elapsed(),
            Err(rejection) => return Err(LdapSyncError::Invalid(rejection.to_string())),
        }
    }
    Err(ApiError::PolicyConflict { retry_after: 1 }.into())
}

async fn propose(
    services: &Services,
    order: &SyncRequest,
    profile: &SyncProfile,
    body: Command,
    pace: Pace,
    deadline: Instant,
) -> Result<Reply, LdapSyncError> {
    let mut id = [0_u8; 16];
    fill_random(&mut id).map_err(ApiError::from)?;
    let envelope = Envelope {
        request_id: RequestId(id),
        actor: Actor::Role(profile.owner.clone()),
        at: order.at,
        client_ip: order.client_ip.clone(),
        body,
    };
    Ok(services.propose(&envelope, pace, deadline).await?.1)
}

/// A scheduled profile that is due.
#[derive(Debug, Clone)]
pub struct DueLdapSync {
    /// The webservice of the profile.
    pub webservice: ResourceId,
    /// How often it runs.
    pub interval: Duration,
}

/// The LDAP Sync profiles that are due, by the state of this node. One with an invalid schedule
/// is due every hour, and its run reports the error.
pub fn due_ldap_syncs(services: &Services) -> Vec<DueLdapSync> {
    const UNREADABLE: Duration = Duration::from_hours(1);
    let now = services.clock.now();
    services.state.read(|view| {
        let accounts = view.state.accounts().map(|(name, _)| name);
        let profiles = accounts.flat_map(|account| profile::all_profiles(view.state, account));
        let due = profiles.filter_map(|webservice| {
            let every = profile::schedule(view.state, webservice)?.unwrap_or(UNREADABLE);
            let last = profile::runs_variable(view.state, webservice).and_then(|runs| {
                let versions = &view.state.secret(&runs)?.versions;
                versions.last_key_value().map(|(_, version)| version.created_at)
            });
            let is_due = last.is_none_or(|last| last.after(every) <= now || last.is_postdated(now));
            is_due.then(|| DueLdapSync { webservice: webservice.clone(), interval: every })
        });
        due.collect()
    })
}

/// The number of scheduled profiles that cannot run, that the removal limit has stopped, or whose last two runs have
/// failed.
pub fn stopped_ldap_syncs(services: &Services) -> usize {
    let has_stopped = |webservice: &ResourceId| match runs::past_runs(services, webservice) {
        Ok(runs) => {
            let outcomes: Vec<_> = runs.iter().take(2).map(|run| &run.outcome).collect();
            matches!(
                outcomes[..],
                [SyncOutcome::Stopped, ..]
                    | [SyncOutcome::Failed, SyncOutcome::Failed | SyncOutcome::Stopped]
            )
        }
        Err(error) => matches!(error, LdapSyncError::Invalid(_)),
    };
    services.state.read(|view| {
        let accounts = view.state.accounts().map(|(name, _)| name);
        let profiles = accounts.flat_map(|account| profile::all_profiles(view.state, account));
        let stopped = profiles.filter(|webservice| {
            profile::schedule(view.state, webservice)
                .is_some_and(|schedule| schedule.is_err() || has_stopped(webservice))
        });
        stopped.count()
    })
}

/// Runs a scheduled profile, then writes the audit records and saves the result. While it reads
/// the directory it can be cancelled; after that it continues in the background.
pub async fn run_ldap_sync(services: &Arc<Services>, webservice: &ResourceId) {
    let order = SyncRequest {
        webservice: webservice.clone(),
        force: false,
        rebind: Rebind::Nothing,
        removed_max: None,
        by: "schedule".to_owned(),
        request_id: String::new(),
        run_event: Some(audit_event(webservice, "conclave")),
        client_ip: String::new(),
        at: services.clock.now(),
        deadline: Instant::now() + RUN_TIME_MAX,
    };
    let checked = services.state.read(|view| match profile::schedule(view.state, webservice) {
        Some(Err(failure)) => Err(failure),
        _ if profile::runs_variable(view.state, webservice).is_none() => {
            Err(LdapSyncError::Invalid(format!(
                "a scheduled sync must store its history; declare a variable `runs` next to \
                 {webservice}"
            )))
        }
        _ => Ok(()),
    });
    let found = match checked {
        Ok(()) => fetch_directory(services, webservice, order.deadline).await,
        Err(failure) => Err(failure),
    };
    if services.proposer.role() != RaftRole::Leader {
        // The profile is also due on the new leader.
        return;
    }
    let services = services.clone();
    let concluding = tokio::spawn(async move {
        let (run, mut events, _) = finish_run(&services, &order, found).await;
        let webservice = &order.webservice;
        if run.outcome != SyncOutcome::Applied {
            events.extend(order.run_event.clone());
        }
        let reason = run.reason.as_deref();
        let records = events.into_iter().map(|event| event.into_record(order.at, "", "", reason));
        if let Err(error) = services.spool.append(&records.collect::<Vec<_>>()).await {
            tracing::error!(%error, %webservice, "ldap_sync.audit");
        }
        save_run(&services, &order, &run).await;
    });
    if let Err(error) = concluding.await {
        tracing::error!(%error, %webservice, "ldap_sync.run ended");
    }
}

/// The audit event of a run.
pub(crate) fn audit_event(webservice: &ResourceId, user: &str) -> AuditEvent {
    AuditEvent {
        message_id: "ldap-sync",
        operation: "run".into(),
        user: Some(user.to_owned()),
        subject: vec![("resource".into(), webservice.to_string())],
        success_message: format!("{user} ran {webservice}"),
        failure_message: format!("{user} tried to run {webservice}"),
        ..AuditEvent::default()
    }
}
