//! FreeIPA stores no lock. It compares a user's failed logins with a password policy, which is another entry.

use conclave_domain::types::time::Timestamp;
use ldap3::{Ldap, LdapError, Scope, SearchEntry, SearchResult};

use crate::ldap::entry::DirectoryEntry;

pub(super) const FAILURES: &str = "krbLoginFailedCount";
pub(super) const LAST_FAILURE: &str = "krbLastFailedAuth";
pub(super) const LAST_UNLOCK: &str = "krbLastAdminUnlock";
pub(super) const POLICY: &str = "krbPwdPolicyReference";
const FAILURES_MAX: &str = "krbPwdMaxFailure";
const LOCK_SECONDS: &str = "krbPwdLockoutDuration";

/// FreeIPA's defaults, for a policy that the search user cannot read.
const DEFAULT_LIMITS: [(&str, &str); 2] = [(FAILURES_MAX, "6"), (LOCK_SECONDS, "600")];

/// Adds the limits of its password policy to an entry that has failed logins.
pub(super) async fn add_limits(ldap: &mut Ldap, user: &mut SearchEntry) -> Result<(), LdapError> {
    let entry = DirectoryEntry::from(user.clone());
    let (Some(1..), [policy]) = (entry.number(FAILURES), entry.values(POLICY)) else {
        return Ok(());
    };
    let SearchResult(mut found, _) =
        ldap.search(policy, Scope::Base, "(objectClass=*)", [FAILURES_MAX, LOCK_SECONDS]).await?;
    let limits = found.pop().map(|policy| SearchEntry::construct(policy).attrs);
    let defaults =
        || DEFAULT_LIMITS.map(|(name, value)| (name.to_owned(), vec![value.to_owned()])).into();
    user.attrs.extend(limits.filter(|limits| !limits.is_empty()).unwrap_or_else(defaults));
    Ok(())
}

/// Whether an entry has reached the limit from [`add_limits`]. For both limits, 0 means that there is none.
pub(super) fn is_locked(entry: &DirectoryEntry, now: Timestamp) -> bool {
    let number = |name| entry.number(name).unwrap_or(0);
    let failed_at = entry.time(LAST_FAILURE).unwrap_or_default();
    let seconds = number(LOCK_SECONDS);
    (1..=number(FAILURES)).contains(&number(FAILURES_MAX))
        && entry.time(LAST_UNLOCK).is_none_or(|unlocked_at| unlocked_at < failed_at)
        && (seconds == 0 || now.seconds() - failed_at.seconds() < seconds)
}
