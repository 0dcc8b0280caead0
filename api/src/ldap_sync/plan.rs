//! Plans the next load of a run on the current state.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use conclave_api_core::error::ApiError;
use conclave_api_core::ports::View;
use conclave_api_core::services::Services;
use conclave_api_types::ldap_sync::{LdapSyncDraft, SkippedEntry};
use conclave_domain::access::rbac;
use conclave_domain::journal::{Archive, RowChange};
use conclave_domain::model::command::LoadMode;
use conclave_domain::model::event::Event;
use conclave_domain::state::{ReadSet, State};
use conclave_domain::types::budget::Budget;
use conclave_domain::types::id::ResourceId;
use conclave_domain::types::time::{LogIndex, Timestamp};
use conclave_policy::{LoadRequest, Plan, PolicyRules};

use crate::ldap_sync::changes::{SyncChanges, compute_changes};
use crate::ldap_sync::directory_snapshot::DirectorySnapshot;
use crate::ldap_sync::error::LdapSyncError;
use crate::ldap_sync::fetch::{Entries, FetchedDirectory};
use crate::ldap_sync::matching::{Baseline, Rebind};
use crate::ldap_sync::profile::SyncProfile;
use crate::ldap_sync::synced::{groups_that_require_mfa, synced_records};
use crate::policy_load::plan::{PlanError, plan_load};

/// What a run would do, planned on the current state.
pub(crate) struct SyncPlan {
    pub(super) sync_changes: SyncChanges,
    /// The next load and its text; `None` if there is nothing to change.
    pub(super) load: Option<(Plan, String)>,
    pub(super) created: Vec<ResourceId>,
    pub(super) updated: Vec<ResourceId>,
    pub(super) deleted: Vec<ResourceId>,
    pub(super) compared: Compared,
}

/// What the comparison with the directory has read from the state.
pub(super) struct Compared {
    reads: ReadSet,
    /// Up to this entry, only the run itself has changed any of it.
    valid_at: LogIndex,
}

/// The changes that remain after a load.
pub(super) struct Remainder {
    pub(super) changes: SyncChanges,
    pub(super) compared: Compared,
    /// The entry of that load.
    pub(super) loaded_at: LogIndex,
}

impl Remainder {
    fn is_valid(&self, view: &View<'_>) -> bool {
        let (journal, Compared { reads, valid_at }) = (view.journal(), &self.compared);
        let mut is_valid = view.state.retention().is_some_and(|row| row.deltas_after <= *valid_at);
        let read = journal.summaries(*valid_at, view.applied, |summary| {
            if summary.index != self.loaded_at {
                is_valid &= !journal
                    .delta(summary.index)?
                    .changes
                    .iter()
                    .flat_map(RowChange::rows)
                    .any(|row| reads.contains(row));
            }
            Ok(if is_valid { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
        });
        is_valid && read.is_ok()
    }
}

impl SyncPlan {
    fn new(proposal: SyncChanges, compared: Compared, load: Option<(Plan, String)>) -> Self {
        let changes = load.as_ref().map_or(&[][..], |(plan, _)| plan.changes.as_slice());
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
        let (created, deleted) = (created.into_iter().collect(), deleted.into_iter().collect());
        Self { sync_changes: proposal, load, created, updated, deleted, compared }
    }

    /// The plan as the API shows it.
    pub(crate) fn to_draft(&self) -> LdapSyncDraft {
        let names =
            |ids: &[ResourceId]| -> Vec<String> { ids.iter().map(ToString::to_string).collect() };
        let proposal = &self.sync_changes;
        LdapSyncDraft {
            ok: true,
            policy: proposal.policy.clone(),
            changes: self.load.as_ref().map_or_else(String::new, |(_, text)| text.clone()),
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

/// Plans the next load. Without a valid remainder, it first compares the whole directory with the state.
pub(super) async fn plan_sync(
    services: &Services,
    found: &FetchedDirectory,
    rebind: Rebind,
    remainder: Option<Remainder>,
) -> Result<SyncPlan, LdapSyncError> {
    let (state, profile, entries) =
        (services.state.clone(), found.profile.clone(), found.entries.clone());
    let now = services.clock.now();
    let rules = services.settings().rules_for_policies();
    let depth_max = services.settings().group_depth_max;
    let work = move || -> Result<SyncPlan, LdapSyncError> {
        let version = state.current();
        let view = version.view();
        let (mut changes, reads) =
            if let Some(remainder) = remainder.filter(|one| one.is_valid(&view)) {
                (remainder.changes, remainder.compared.reads)
            } else {
                let mut recording = view.state.recording();
                (compare(&recording, &profile, &entries, &rebind, now)?, recording.take_reads())
            };
        let compared = Compared { reads, valid_at: view.applied };
        while let Some(text) = changes.loads.pop_front() {
            let mut recording = view.state.recording();
            let mut plan = plan_text(&recording, &profile, &text, rules, depth_max)?;
            if !plan.changes.is_empty() {
                if changes.replaces {
                    // A group that begins to require a second factor must no longer be replaced.
                    groups_that_require_mfa(&recording, profile.branch.account());
                }
                // A change of any other imported record must not hold up a leaver's removal.
                let mut reads = recording.take_reads();
                reads.extend_known(&compared.reads, &profile.branch);
                plan.set_precondition(view.state.precondition(
                    profile.branch.account(),
                    &reads,
                    Some(view.applied),
                ));
                return Ok(SyncPlan::new(changes, compared, Some((plan, text))));
            }
        }
        Ok(SyncPlan::new(changes, compared, None))
    };
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|error| ApiError::Internal(format!("cannot plan the sync: {error}")))?
}

fn compare(
    state: &State,
    profile: &SyncProfile,
    Entries { people, groups, lookups }: &Entries,
    rebind: &Rebind,
    now: Timestamp,
) -> Result<SyncChanges, LdapSyncError> {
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
    let known = synced_records(state, profile);
    if let Rebind::Only(id) = rebind
        && known.values().all(|record| record.id != *id)
    {
        return Err(LdapSyncError::Invalid(format!(
            "'rebind_only' is {id}, which this profile has not imported; specify an ID from the preview"
        )));
    }
    let baseline = Baseline {
        known: &known,
        lookups,
        rebind,
        now,
        shadow_expire: profile.directory.shadow_expire,
    };
    let snapshot = DirectorySnapshot::from_entries(&profile.mapping, baseline, people, groups);
    Ok(compute_changes(state, profile, &snapshot, baseline))
}

fn plan_text(
    state: &State,
    profile: &SyncProfile,
    text: &str,
    rules: PolicyRules,
    depth_max: usize,
) -> Result<Plan, LdapSyncError> {
    let request = LoadRequest {
        policy: &profile.branch,
        mode: LoadMode::Update,
        text,
        actor: (&profile.owner).into(),
        rules,
    };
    let planned = plan_load(state, &request, &mut None, depth_max, Budget::UNLIMITED);
    planned.map_err(|error| match error {
        PlanError::Policy(error) => {
            LdapSyncError::Invalid(format!("the generated policy cannot be loaded: {error}"))
        }
        PlanError::Refused(refusal) => refusal.into(),
    })
}
