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

mod absent;
mod apply;
mod changes;
mod directory_snapshot;
mod dry_run;
mod error;
mod fetch;
mod guard;
mod loads;
mod matching;
mod memberships;
mod plan;
mod policy_record;
mod policy_text;
mod profile;
mod runs;
mod schedule;
mod ssh_keys;
mod synced;

use conclave_api_core::services::Services;
use conclave_api_types::ldap_sync::{LdapTestRequest, LdapTestResult};
use conclave_domain::types::id::{AccountName, ResourceId, RoleId};
use tokio::time::Instant;

pub(crate) use self::apply::finish_run;
use self::directory_snapshot::DirectorySnapshot;
use self::error::LdapSyncError;
pub(crate) use self::fetch::fetch_directory;
use self::fetch::{Entries, fetch_by_profile, fetch_entries};
use self::matching::Baseline;
pub(crate) use self::matching::Rebind;
use self::plan::{SyncPlan, plan_sync};
use self::profile::SyncProfile;
pub(crate) use self::runs::{SyncRequest, audit_event, past_runs, save_run};
pub use self::schedule::{
    DueLdapSync, due_ldap_syncs, has_held_ldap_records, run_ldap_sync, stopped_ldap_syncs,
};
use self::synced::SyncedRecords;

/// The webservice of a profile.
pub(crate) fn webservice(account: &AccountName, name: &str) -> Option<ResourceId> {
    profile::profile_webservice(account, name)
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
    services: &Services,
    webservice: &ResourceId,
    trial: Trial,
    deadline: Instant,
) -> Result<SyncPlan, LdapSyncError> {
    let mut profile = SyncProfile::read(services, webservice)?;
    profile.people.1 = trial.users.unwrap_or(profile.people.1);
    profile.groups.1 = trial.groups.unwrap_or(profile.groups.1);
    let found = fetch_by_profile(services, profile, deadline).await?;
    plan_sync(services, &found, trial.rebind, None).await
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
    let known = SyncedRecords::new();
    let Entries { people, groups, lookups } = fetch_entries(services, &profile, &known).await?;
    let baseline = Baseline {
        known: &known,
        lookups: &lookups,
        rebind: &Rebind::Nothing,
        now: services.clock.now(),
        shadow_expire: profile.directory.shadow_expire,
    };
    let snapshot = DirectorySnapshot::from_entries(&profile.mapping, baseline, &people, &groups);
    let user = match &request.login {
        Some(login) => Some(dry_run::check_login(services, profile, &snapshot, login).await?),
        None => None,
    };
    Ok(dry_run::summarize(snapshot, user))
}
