//! What differs between the kinds of database: the login, and the statements of each step.

use crate::database::{NewUser, RoleReport, UserState};
use crate::error::DatabaseError;

/// After this many idle seconds, the server ends a session that holds the lock of a rotation. Its leader may be gone.
pub(crate) const LOCK_IDLE_SECONDS: u32 = 30;

/// A request to the server.
pub(crate) trait Request<T>: Future<Output = Result<T, DatabaseError>> + Send {}

impl<T, F: Future<Output = Result<T, DatabaseError>> + Send> Request<T> for F {}

/// The steps of [`crate::Database`], on a given connection.
pub(crate) trait Driver: Send + Sync + 'static {
    type Connection: Send;

    /// Logs in as the user of the settings, on a primary or a replica.
    fn log_in(&self, password: &str) -> impl Request<Self::Connection>;

    /// Fails if the server has closed the connection, or is not a primary.
    fn ping(connection: &mut Self::Connection) -> impl Request<()>;

    fn create_user(
        &self,
        connection: &mut Self::Connection,
        user: &NewUser<'_>,
    ) -> impl Request<()>;

    fn check_role(
        &self,
        connection: &mut Self::Connection,
        role: &str,
        user: Option<&NewUser<'_>>,
    ) -> impl Request<Option<RoleReport>>;

    fn lock_user(connection: &mut Self::Connection, name: &str) -> impl Request<()>;

    fn suspend_user(connection: &mut Self::Connection, name: &str) -> impl Request<UserState>;

    /// Needs a connection of its own, because the others lead only to a primary.
    fn end_sessions(connection: Self::Connection, name: &str) -> impl Request<UserState>;

    /// `password` is Conclave's own, for further connections.
    fn drop_user(
        &self,
        connection: &mut Self::Connection,
        name: &str,
        password: &str,
    ) -> impl Request<()>;

    fn list_users(connection: &mut Self::Connection, prefix: &str) -> impl Request<Vec<String>>;

    fn count_replicas(connection: &mut Self::Connection) -> impl Request<usize>;

    /// Excludes other attempts with this key until the connection is closed. It precedes [`Self::change_password`].
    fn lock_password(connection: &mut Self::Connection, key: i64) -> impl Request<()>;

    /// A connection pooler may have a copy of the old password and reject the new one. So the new password is tested
    /// while `connection` is still open, which restores the old one if necessary.
    fn change_password(
        &self,
        connection: Self::Connection,
        current: &str,
        next: &str,
        lock: i64,
    ) -> impl Request<()>;
}
