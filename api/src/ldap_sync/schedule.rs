//! Scheduled runs, and what the cluster's status says about the profiles.

use std::sync::Arc;
use std::time::Duration;

use conclave_api_core::ports::RaftRole;
use conclave_api_core::services::Services;
use conclave_api_types::ldap_sync::SyncOutcome;
use conclave_domain::types::id::ResourceId;
use tokio::time::Instant;

use crate::ldap_sync::apply::finish_run;
use crate::ldap_sync::error::LdapSyncError;
use crate::ldap_sync::fetch::fetch_directory;
use crate::ldap_sync::matching::Rebind;
use crate::ldap_sync::profile;
use crate::ldap_sync::runs::{SyncRequest, audit_event, past_runs, save_run};

/// Time limit of a scheduled run.
const RUN_TIME_MAX: Duration = Duration::from_mins(5);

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
    let has_stopped = |webservice: &ResourceId| match past_runs(services, webservice) {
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

/// Whether any profile held back users or groups in its last run that did not fail.
pub fn has_held_ldap_records(services: &Services) -> bool {
    let holds_back = |webservice: &ResourceId| {
        let runs = past_runs(services, webservice).unwrap_or_default();
        runs.iter().find(|run| run.outcome != SyncOutcome::Failed).is_some_and(|run| run.held > 0)
    };
    services.state.read(|view| {
        let accounts = view.state.accounts().map(|(name, _)| name);
        accounts.flat_map(|account| profile::all_profiles(view.state, account)).any(holds_back)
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
