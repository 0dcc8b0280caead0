//! Tests a profile that is not in policy yet. Nothing is stored, and no stored password is used.

use std::collections::{BTreeSet, HashMap};

use conclave_api_core::services::Services;
use conclave_api_types::ldap_sync::{LdapTestLogin, LdapTestResult, LdapTestUser};
use conclave_authn::test_ldap_password;
use conclave_domain::types::id::ResourceKind;
use conclave_outbound::ldap::client::{
    compact_filter, validate_login_attribute, validate_template,
};

use super::directory_snapshot::DirectorySnapshot;
use super::error::LdapSyncError;
use super::profile::SyncProfile;

/// Longest list in a result.
const ITEMS_MAX: usize = 200;
/// Longest DN of a skipped entry in a result, in characters.
const DN_CHARS_MAX: usize = 500;
/// Matches no entry, so that a search only shows whether its base exists.
const PROBE_FILTER: &str = "(cn=conclave-status-check)";

/// Checks each server by itself, so that a broken one is found before it is needed.
pub(super) async fn check_servers(
    services: &Services,
    mut profile: SyncProfile,
) -> Result<(), LdapSyncError> {
    let (outbound, directory) = (&services.lookups, &mut profile.directory);
    for server in std::mem::take(&mut directory.servers) {
        directory.servers = vec![server];
        let mut connection = directory.open(outbound).await.map_err(LdapSyncError::Directory)?;
        let search = connection.search_all(outbound, &directory.base_dn, PROBE_FILTER, &[], 1);
        search.await.map_err(LdapSyncError::Directory)?;
    }
    Ok(())
}

/// Checks a password as `authn-ldap` would, and that a run would import its user.
pub(super) async fn check_login(
    services: &Services,
    profile: SyncProfile,
    snapshot: &DirectorySnapshot,
    login: &LdapTestLogin,
) -> Result<LdapTestUser, LdapSyncError> {
    let mut directory = profile.directory;
    directory.base_dn = profile.people.0;
    directory.filter_template = compact_filter(&login.filter_template);
    directory.login_attribute.clone_from(&login.login_attribute);
    if let Some(attribute) = &login.login_attribute
        && let Some(reason) = validate_template(&directory.filter_template, true)
            .or_else(|| validate_login_attribute(&directory.filter_template, attribute))
    {
        return Err(LdapSyncError::Invalid(reason.to_owned()));
    }
    let (password, now) = (&login.password.0, services.clock.now());
    let checked =
        test_ldap_password(&services.lookups, directory, &login.username, password, now).await;
    let name = checked.map_err(LdapSyncError::Invalid)?;
    if !snapshot.users.contains_key(&name) {
        return Err(LdapSyncError::Invalid(format!(
            "the password is correct, but the user {name:?} would not be imported; check the user \
             filter and the skipped entries"
        )));
    }
    Ok(LdapTestUser { groups: groups_of(snapshot, &name), name })
}

/// The groups that contain a user, directly or through other groups.
fn groups_of(snapshot: &DirectorySnapshot, user: &str) -> Vec<String> {
    let mut parents: HashMap<(ResourceKind, &str), Vec<&str>> = HashMap::new();
    for (group, members) in snapshot.members.iter().chain(&snapshot.primary_members) {
        for (kind, name) in members {
            parents.entry((*kind, name.as_str())).or_default().push(group);
        }
    }
    let mut groups = BTreeSet::new();
    let mut pending = vec![(ResourceKind::User, user)];
    while let Some(member) = pending.pop() {
        for group in parents.remove(&member).unwrap_or_default() {
            groups.insert(group);
            pending.push((ResourceKind::Group, group));
        }
    }
    groups.into_iter().take(ITEMS_MAX).map(str::to_owned).collect()
}

pub(super) fn summarize(snapshot: DirectorySnapshot, user: Option<LdapTestUser>) -> LdapTestResult {
    let DirectorySnapshot { users, groups, report, .. } = snapshot;
    let mut skipped = report.skipped;
    let skipped_count = skipped.len();
    skipped.truncate(ITEMS_MAX);
    for entry in &mut skipped {
        entry.what = entry.what.chars().take(DN_CHARS_MAX).collect();
    }
    LdapTestResult {
        user_count: users.len(),
        users: users.into_keys().take(ITEMS_MAX).collect(),
        group_count: groups.len(),
        groups: groups.into_keys().take(ITEMS_MAX).collect(),
        skipped_count,
        skipped,
        user,
    }
}
