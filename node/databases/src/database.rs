//! The steps that leases and rotation take in a database, and their inputs.

use conclave_domain::types::time::Timestamp;
use futures::future::BoxFuture;
use zeroize::Zeroizing;

use crate::error::DatabaseError;

/// The values of the variables that say where and how to log in.
pub struct Settings<'a> {
    /// The address, with options.
    pub url: &'a str,
    /// The user that Conclave logs in as.
    pub username: &'a str,
    /// Its current password.
    pub password: &'a str,
    /// The trusted certificates; those of the system by default.
    pub ca_cert: Option<&'a str>,
}

/// The user of a lease.
pub struct NewUser<'a> {
    /// Its name.
    pub name: &'a str,
    /// Its password.
    pub password: &'a str,
    /// The existing database role whose privileges it gets.
    pub role: &'a str,
    /// When PostgreSQL stops accepting the password. MySQL has no such limit.
    pub valid_until: Timestamp,
}

/// What is known about a role that can be granted.
pub struct RoleReport {
    /// A privilege with which its users can store code that later runs in the sessions of others.
    pub stored_code: Option<String>,
    /// Fails if new users lack one of its session settings.
    pub settings: Result<(), DatabaseError>,
}

/// What one server knows about the user of a lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UserState {
    /// It does not exist.
    Missing,
    /// It can log in.
    Unlocked,
    /// It exists, but cannot log in.
    Locked,
}

/// The passwords of one rotation. Together they must include every password that an interrupted attempt may have set.
pub struct Passwords {
    /// The passwords to set, of which the first that the server's policy accepts is used.
    pub next: Vec<Zeroizing<String>>,
    /// Passwords that are not set, but kept if the login already has one of them.
    pub kept: Vec<Zeroizing<String>>,
    /// Passwords that are replaced if the login has one of them.
    pub abandoned: Vec<Zeroizing<String>>,
    /// The key of a lock that all attempts share. Any user can take any lock, so it must be unpredictable.
    pub lock: i64,
    /// The locks of earlier rotations whose statements may still be on their way.
    pub earlier_locks: Vec<i64>,
}

/// Confirms that the stored password is still the one of the [`Settings`].
pub type IsCurrent<'a> = &'a (dyn Fn() -> BoxFuture<'a, bool> + Sync);

/// One login at one database server.
///
/// Every step can be cancelled and repeated. The steps for users wait for one of [`crate::CONNECTIONS_MAX`]
/// connections, and then have a timeout.
pub trait Database: Send + Sync {
    /// Allows another login with a password that the server has rejected. Open connections remain in use regardless.
    fn resume_logins(&self);

    /// For a pending revocation: shortens the pause after a rejected password, if that cannot lock the account.
    fn expedite_logins(&self);

    /// Creates the user unless it exists, and tests that new users of its role can log in. It never unlocks a user.
    /// After an error, the user may exist.
    fn create_user<'a>(&'a self, user: &'a NewUser<'a>)
    -> BoxFuture<'a, Result<(), DatabaseError>>;

    /// Repeats the check that [`Self::create_user`] makes of a role. It returns `None` if only a new user can tell:
    /// MySQL shows the grants only to an existing `user` of the role, whose holder may have changed the password.
    fn check_role<'a>(
        &'a self,
        role: &'a str,
        user: Option<&'a NewUser<'a>>,
    ) -> BoxFuture<'a, Result<Option<RoleReport>, DatabaseError>>;

    /// Prevents new logins, and then ends the user's connections. It succeeds if there is no such user. On MySQL, it
    /// also drops the user if possible.
    fn lock_user<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<(), DatabaseError>>;

    /// Like [`Self::lock_user`], but always keeps the user, so that a replica shows whether the lock has reached it.
    fn suspend_user<'a>(&'a self, name: &'a str)
    -> BoxFuture<'a, Result<UserState, DatabaseError>>;

    /// Ends the user's connections, and returns its state from before that. This is the only step that works on a replica.
    fn end_sessions<'a>(&'a self, name: &'a str)
    -> BoxFuture<'a, Result<UserState, DatabaseError>>;

    /// Drops a user that [`Self::lock_user`] has locked, but none of its data. It succeeds if there is no such user.
    fn drop_user<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<(), DatabaseError>>;

    /// The users whose names start with `prefix`, locked or not. It fails on a replica, which may lack some.
    fn list_users<'a>(
        &'a self,
        prefix: &'a str,
    ) -> BoxFuture<'a, Result<Vec<String>, DatabaseError>>;

    /// How many servers replicate directly from this one.
    fn count_replicas(&self) -> BoxFuture<'_, Result<usize, DatabaseError>>;

    /// Changes the login's own password unless an interrupted attempt has done so, and returns the new password
    /// after testing it. Further steps need new [`Settings`].
    ///
    /// It takes a lock in the database before it asks `is_current`, and keeps the lock until it is done. A statement
    /// that is delayed, or that a paused leader sends, can therefore not overwrite the result of a later rotation.
    fn change_password<'a>(
        &'a self,
        passwords: &'a Passwords,
        is_current: IsCurrent<'a>,
    ) -> BoxFuture<'a, Result<&'a str, DatabaseError>>;
}
