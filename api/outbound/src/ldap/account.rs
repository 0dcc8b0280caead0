//! Whether a directory lets an account log in, and why not.

use conclave_domain::model::feature_level::IDENTITIES;
use conclave_domain::types::time::Timestamp;

use crate::ldap::entry::DirectoryEntry;
use crate::ldap::kerberos_lockout;

const CONTROL: &str = "userAccountControl";
const COMPUTED_CONTROL: &str = "msDS-User-Account-Control-Computed";
const EXPIRES: &str = "accountExpires";
const PASSWORD_START: &str = "pwdStartTime";
const PASSWORD_END: &str = "pwdEndTime";
const PRINCIPAL_END: &str = "krbPrincipalExpiration";
const INACTIVATED: &str = "nsAccountLock";
const LOCKED_AT: &str = "pwdAccountLockedTime";
const UNLOCKS_AT: &str = "accountUnlockTime";
const RETRIES: &str = "passwordRetryCount";
const SHADOW_EXPIRE: &str = "shadowExpire";

/// The attributes that [`AccountState::of`] reads.
pub const STATE_ATTRIBUTES: [&str; 15] = [
    CONTROL,
    COMPUTED_CONTROL,
    EXPIRES,
    PASSWORD_START,
    PASSWORD_END,
    PRINCIPAL_END,
    INACTIVATED,
    LOCKED_AT,
    UNLOCKS_AT,
    RETRIES,
    SHADOW_EXPIRE,
    kerberos_lockout::FAILURES,
    kerberos_lockout::LAST_FAILURE,
    kerberos_lockout::LAST_UNLOCK,
    kerberos_lockout::POLICY,
];

const DISABLED_FLAG: i64 = 0x2;
const LOCKOUT_FLAG: i64 = 0x10;
/// The time of a lock that only an administrator can lift.
const PERMANENT_LOCK: &str = "000001010000";
/// Active Directory counts units of 100 ns since 1601.
const TICKS_PER_MS: i64 = 10_000;
const MS_BEFORE_1970: i64 = 11_644_473_600_000;
const MS_PER_DAY: i64 = 86_400_000;

/// Whether `shadowExpire` counts. Directories do not enforce it, so its values can be stale.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ShadowExpire {
    /// The account expires at the start of that day.
    Enforce,
    /// It has no effect.
    Ignore,
}

impl ShadowExpire {
    /// Reads the annotation of an authenticator or a profile. An upgrade sets it only when it raises the feature level.
    pub fn from_setting(value: Option<&str>, level: u32) -> Self {
        if value == Some("ignore") || level < IDENTITIES { Self::Ignore } else { Self::Enforce }
    }
}

/// The state of a user's account.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AccountState {
    /// Nothing prevents a login.
    Active,
    /// Wrong passwords have locked it, usually for a few minutes.
    Locked,
    /// An administrator has disabled it.
    Disabled,
    /// Its expiry date has passed.
    Expired,
    /// Its start date is in the future.
    NotYetValid,
}

impl AccountState {
    /// The state of an entry that was read with [`STATE_ATTRIBUTES`].
    pub fn of(entry: &DirectoryEntry, now: Timestamp, shadow: ShadowExpire) -> Self {
        let has_flag = |name, flag: i64| entry.number(name).is_some_and(|flags| flags & flag != 0);
        let has_passed = |ticks: i64| ticks > 0 && ticks / TICKS_PER_MS - MS_BEFORE_1970 <= now.0;
        let has_ended = |name| entry.time(name).is_some_and(|end| end <= now);
        let locked_at = entry.values(LOCKED_AT).first();
        // Both 0 and -1 are used for accounts that never expire.
        let expiry_day =
            entry.number(SHADOW_EXPIRE).filter(|day| *day > 0 && shadow == ShadowExpire::Enforce);
        // 389 Directory Server writes the time 0 for a lock without an end, and lifts a lock by resetting the count.
        let awaits_unlock = entry.number(RETRIES).is_some_and(|count| count > 0)
            && entry.time(UNLOCKS_AT).is_some_and(|time| time.0 == 0 || time > now);
        if has_flag(CONTROL, DISABLED_FLAG)
            || entry.values(INACTIVATED).iter().any(|value| value.eq_ignore_ascii_case("true"))
            || locked_at.is_some_and(|time| time.starts_with(PERMANENT_LOCK))
        {
            Self::Disabled
        } else if entry.number(EXPIRES).is_some_and(has_passed)
            || has_ended(PASSWORD_END)
            || has_ended(PRINCIPAL_END)
            || expiry_day.is_some_and(|day| day <= now.0 / MS_PER_DAY)
        {
            Self::Expired
        } else if entry.time(PASSWORD_START).is_some_and(|start| start > now) {
            Self::NotYetValid
        } else if has_flag(COMPUTED_CONTROL, LOCKOUT_FLAG)
            || locked_at.is_some()
            || awaits_unlock
            || kerberos_lockout::is_locked(entry, now)
        {
            Self::Locked
        } else {
            Self::Active
        }
    }

    /// Why the account cannot log in.
    pub const fn refusal(self) -> Option<&'static str> {
        match self {
            Self::Active => None,
            Self::Locked => Some("the account is locked in the directory"),
            Self::Disabled => Some("the account is disabled in the directory"),
            Self::Expired => Some("the account has expired in the directory"),
            Self::NotYetValid => Some("the account is not valid yet in the directory"),
        }
    }
}

/// The reason in Active Directory's message about a failed bind, which contains a Windows error code after `data`.
pub(super) fn bind_refusal(message: &str) -> Option<&'static str> {
    match message.split_once(", data ")?.1.split(',').next()? {
        "530" => Some("the account is not allowed to log in at this time"),
        "531" => Some("the account is not allowed to log in at this workstation"),
        "532" => Some("the password has expired"),
        "533" => AccountState::Disabled.refusal(),
        "701" => AccountState::Expired.refusal(),
        "773" => Some("the password must be changed first"),
        "775" => AccountState::Locked.refusal(),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::AccountState::{Active, Disabled, Expired};
    use super::*;

    #[test]
    fn state_follows_the_attributes_of_each_server() {
        // 2023-11-14 22:13:20 UTC.
        let now = Timestamp(1_700_000_000_000);
        for (name, value, state) in [
            (INACTIVATED, "TRUE", Disabled),
            (INACTIVATED, "FALSE", Active),
            (SHADOW_EXPIRE, "-1", Active),
            (SHADOW_EXPIRE, "0", Active),
            (SHADOW_EXPIRE, "1", Expired),
            (SHADOW_EXPIRE, "19675", Expired),
            (SHADOW_EXPIRE, "19676", Active),
            (EXPIRES, "0", Active),
            (EXPIRES, "9223372036854775807", Active),
            (PRINCIPAL_END, "20231114221320Z", Expired),
            (PRINCIPAL_END, "20231114221321Z", Active),
            (PASSWORD_END, "20231114221319.0Z", Expired),
            (PASSWORD_END, "2023111422Z", Expired),
            (PASSWORD_END, "202311142300+0100", Expired),
            (PASSWORD_END, "202311142200-0100", Active),
            (PASSWORD_END, "000001010000Z", Expired),
        ] {
            let attributes = [(name.to_lowercase(), vec![value.to_owned()])].into();
            let entry = DirectoryEntry { attributes, ..DirectoryEntry::default() };
            assert_eq!(
                AccountState::of(&entry, now, ShadowExpire::Enforce),
                state,
                "{name}: {value}"
            );
        }
    }
}
