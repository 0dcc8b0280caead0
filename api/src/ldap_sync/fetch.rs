//! Reads the directory of a profile.

use std::sync::Arc;

use conclave_api_core::blocking::off_runtime;
use conclave_api_core::services::Services;
use conclave_domain::types::id::{ResourceId, ResourceKind};
use conclave_domain::types::time::LogIndex;
use conclave_outbound::ldap::client::DirectoryError;
use conclave_outbound::ldap::entry::DirectoryEntry;
use tokio::time::Instant;

use crate::ldap_sync::absent::{Listing, Lookups};
use crate::ldap_sync::directory_snapshot::DirectorySnapshot;
use crate::ldap_sync::error::LdapSyncError;
use crate::ldap_sync::profile::SyncProfile;
use crate::ldap_sync::synced::{SyncedRecords, synced_records};

pub(super) struct Entries {
    pub(super) people: Vec<DirectoryEntry>,
    pub(super) groups: Vec<DirectoryEntry>,
    pub(super) lookups: Lookups,
}

/// A profile, and the content of its directory.
pub(crate) struct FetchedDirectory {
    pub(super) profile: Arc<SyncProfile>,
    pub(super) entries: Arc<Entries>,
    /// The applied index before the directory was read. The entries may be older than any later change.
    pub(super) began: LogIndex,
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

pub(super) async fn fetch_by_profile(
    services: &Services,
    profile: SyncProfile,
    deadline: Instant,
) -> Result<FetchedDirectory, LdapSyncError> {
    let (profile, began) = (Arc::new(profile), services.state.read(|view| view.applied));
    let known = off_runtime(|| synced_records(services.state.current().view().state, &profile));
    let fetched =
        tokio::time::timeout_at(deadline, fetch_entries(services, &profile, &known)).await;
    let entries = Arc::new(fetched.unwrap_or_else(|_elapsed| {
        let reason = "the search timed out before all entries were returned".to_owned();
        Err(LdapSyncError::Directory(DirectoryError::timeout(reason)))
    })?);
    Ok(FetchedDirectory { profile, entries, began })
}

/// Reads the users and the groups, and looks for those of `known` that are not among them.
pub(super) async fn fetch_entries(
    services: &Services,
    profile: &SyncProfile,
    known: &SyncedRecords,
) -> Result<Entries, LdapSyncError> {
    let (outbound, mapping) = (&services.lookups, &profile.mapping);
    let mut session = profile.directory.open(outbound).await.map_err(LdapSyncError::Directory)?;
    let [of_people, of_groups] = DirectorySnapshot::attributes(mapping, known);
    let (mut found, mut lookups) = (Vec::with_capacity(2), Lookups::default());
    for (kind, (base, filter), name_attribute, attributes) in [
        (ResourceKind::User, &profile.people, &mapping.user_id, of_people),
        (ResourceKind::Group, &profile.groups, &mapping.group_id, of_groups),
    ] {
        let listed =
            session.search_all(outbound, base, filter, &attributes, profile.page_size).await;
        let entries: Vec<DirectoryEntry> = listed
            .map_err(LdapSyncError::Directory)?
            .into_iter()
            .map(DirectoryEntry::from)
            .collect();
        let listing = Listing { kind, base, name_attribute, entries: &entries };
        lookups
            .search(&mut session, outbound, profile, known, &listing)
            .await
            .map_err(LdapSyncError::Directory)?;
        found.push(entries);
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
    Ok(Entries { people, groups, lookups })
}
