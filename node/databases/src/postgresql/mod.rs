//! The steps for PostgreSQL. For leases, the login needs `CREATEROLE`, `pg_signal_backend`, and the roles that it grants
//! `WITH ADMIN OPTION`.

mod connection;
mod error;
mod password;
mod privileges;
mod role_settings;
mod scram;
mod stream;
mod tested_roles;
mod url;

use std::time::Duration;

use postgres_protocol::escape::{escape_identifier, escape_literal};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use tokio::time::sleep;
use tokio_postgres::error::SqlState;
use zeroize::Zeroizing;

use self::connection::{Login, LoginTarget};
use self::error::has_state;
use self::privileges::{refuse_lasting_access, stored_code_privilege};
use self::role_settings::RoleSettings;
use self::tested_roles::TestedRoles;
use crate::database::{NewUser, RoleReport, Settings, UserState};
use crate::driver::Driver;
use crate::error::DatabaseError;

/// The first pause while terminated connections exit; it doubles each time.
const EXIT_PAUSE: Duration = Duration::from_millis(5);

pub(crate) struct PostgreSql {
    target: LoginTarget,
    tested: TestedRoles,
}

impl PostgreSql {
    pub(crate) async fn new(settings: &Settings<'_>) -> Result<Self, DatabaseError> {
        Ok(Self { target: LoginTarget::new(settings).await?, tested: TestedRoles::default() })
    }

    /// Transfers the user's objects to its role, and revokes its privileges, in every database.
    async fn disown(
        &self,
        login: &mut Login,
        user: &User,
        password: &str,
    ) -> Result<(), DatabaseError> {
        let User { name, oid } = user;
        let roles = format!(
            "SELECT DISTINCT pg_get_userbyid(roleid) FROM pg_auth_members \
             WHERE member = {oid} AND pg_has_role(roleid, 'MEMBER')"
        );
        // With any other owner, the user's functions and views could gain privileges.
        let Ok([role]) = <[String; 1]>::try_from(login.transact(&roles).await?) else {
            return Ok(());
        };
        let role = escape_identifier(&role);
        // The database 0 stands for objects of the whole server.
        let databases = format!(
            "GRANT {name} TO CURRENT_USER; \
             SELECT DISTINCT coalesce(datname, current_database()) \
             FROM pg_shdepend LEFT JOIN pg_database ON pg_database.oid = dbid \
             WHERE refclassid = 'pg_authid'::regclass AND refobjid = {oid}"
        );
        let transfer = format!("REASSIGN OWNED BY {name} TO {role}; DROP OWNED BY {name}");
        for database in login.transact(&databases).await? {
            self.target.for_database(&database).log_in(password).await?.transact(&transfer).await?;
        }
        Ok(())
    }
}

impl Driver for PostgreSql {
    type Connection = Login;

    async fn log_in(&self, password: &str) -> Result<Login, DatabaseError> {
        self.target.log_in(password).await
    }

    async fn ping(login: &mut Login) -> Result<(), DatabaseError> {
        login.ensure_writable().await
    }

    async fn create_user(
        &self,
        login: &mut Login,
        user: &NewUser<'_>,
    ) -> Result<(), DatabaseError> {
        refuse_lasting_access(login, user.role).await?;
        let settings = RoleSettings::read(login, user.role).await?;
        let (name, role) = (escape_identifier(user.name), escape_identifier(user.role));
        let verifier = self.target.verifier(user.password)?;
        let nanoseconds = i128::from(user.valid_until.0) * 1_000_000;
        let expiry = OffsetDateTime::from_unix_timestamp_nanos(nanoseconds)
            .map_err(DatabaseError::refused)?;
        let expiry = expiry.format(&Rfc3339).map_err(DatabaseError::refused)?;
        // Sessions act as the role, so that it owns the tables that they create.
        let create = Zeroizing::new(format!(
            "CREATE ROLE {name} LOGIN PASSWORD '{}' VALID UNTIL '{expiry}' IN ROLE {role}; \
             ALTER ROLE {name} SET role = {role}; {}",
            *verifier,
            settings.statements(&name)
        ));
        let created = login.transact(&create).await;
        // A user that already existed may be locked, so it is always tested.
        if created.is_ok() && self.tested.contains(user.role) {
            return Ok(());
        }
        if let Err(error) = created
            && !has_state(&error, &SqlState::DUPLICATE_OBJECT)
            && !has_state(&error, &SqlState::UNIQUE_VIOLATION)
        {
            let hint = "grant the issuer's login CREATEROLE, and the role WITH ADMIN OPTION";
            return Err(error.with_hint(SqlState::INSUFFICIENT_PRIVILEGE.code(), hint));
        }
        let mut target = self.target.for_user(user.name);
        if settings.has_read_only_default() {
            target.override_read_only_default();
        }
        let mut tested = target.log_in(user.password).await.map_err(DatabaseError::of_new_user)?;
        tested.ensure_primary().await.map_err(DatabaseError::of_new_user)?;
        self.tested.insert(user.role);
        Ok(())
    }

    async fn check_role(
        &self,
        login: &mut Login,
        role: &str,
        _: Option<&NewUser<'_>>,
    ) -> Result<Option<RoleReport>, DatabaseError> {
        let query =
            format!("SELECT 1 FROM pg_roles WHERE rolname = {}::name", escape_literal(role));
        // The users of a role that was renamed are still its members.
        if login.transact(&query).await?.is_empty() {
            return Err(DatabaseError::refused(
                "it does not exist; restore its name, or revoke its leases",
            ));
        }
        refuse_lasting_access(login, role).await?;
        let settings = RoleSettings::read(login, role).await?.ensure_complete(role);
        Ok(Some(RoleReport { stored_code: stored_code_privilege(login, role).await?, settings }))
    }

    async fn lock_user(login: &mut Login, name: &str) -> Result<(), DatabaseError> {
        Self::suspend_user(login, name).await.map(drop)
    }

    async fn suspend_user(login: &mut Login, name: &str) -> Result<UserState, DatabaseError> {
        let Some(user) = User::find(login, name).await? else { return Ok(UserState::Missing) };
        let lock = format!("ALTER ROLE {} NOLOGIN", user.name);
        match login.transact(&lock).await {
            // The user holds that lock itself if it has changed its password in an open transaction.
            Err(error) if has_state(&error, &SqlState::LOCK_NOT_AVAILABLE) => {
                user.terminate(login).await?;
                login.transact(&lock).await
            }
            locked => locked,
        }?;
        user.end_connections(login).await.map(|()| UserState::Locked)
    }

    async fn end_sessions(mut login: Login, name: &str) -> Result<UserState, DatabaseError> {
        login.accepts_standby = true;
        let Some(user) = User::find(&mut login, name).await? else { return Ok(UserState::Missing) };
        let query = format!("SELECT 1 FROM pg_roles WHERE oid = {} AND rolcanlogin", user.oid);
        if login.transact(&query).await?.is_empty() {
            user.end_connections(&mut login).await.map(|()| UserState::Locked)
        } else {
            user.terminate(&mut login).await.map(|_| UserState::Unlocked)
        }
    }

    async fn drop_user(
        &self,
        login: &mut Login,
        name: &str,
        password: &str,
    ) -> Result<(), DatabaseError> {
        let Some(user) = User::find(login, name).await? else { return Ok(()) };
        let statement = format!("DROP ROLE IF EXISTS {}", user.name);
        match login.transact(&statement).await {
            Err(error) if has_state(&error, &SqlState::DEPENDENT_OBJECTS_STILL_EXIST) => {
                self.disown(login, &user, password).await?;
                login.transact(&statement).await
            }
            dropped => dropped,
        }?;
        // A login that was in progress when the user was locked was not listed then.
        user.end_connections(login).await
    }

    async fn list_users(login: &mut Login, prefix: &str) -> Result<Vec<String>, DatabaseError> {
        let prefix = escape_literal(prefix);
        login
            .transact(&format!("SELECT rolname FROM pg_roles WHERE starts_with(rolname, {prefix})"))
            .await
    }

    async fn count_replicas(login: &mut Login) -> Result<usize, DatabaseError> {
        // Logical replication connects to a database, and copies no users.
        let query = "SELECT 1 FROM pg_stat_replication AS sender JOIN pg_stat_activity USING (pid) \
                     WHERE datid IS NULL \
                         AND sender.application_name !~ '^(pg_basebackup|pg_receivewal|barman_)'";
        Ok(login.transact(query).await?.len())
    }

    async fn lock_password(login: &mut Login, key: i64) -> Result<(), DatabaseError> {
        password::lock(login, key).await
    }

    async fn change_password(
        &self,
        login: Login,
        current: &str,
        next: &str,
        lock: i64,
    ) -> Result<(), DatabaseError> {
        password::change(&self.target, login, current, next, lock).await
    }
}

/// An existing user, quoted for statements. Its connections keep the OID after it is dropped.
struct User {
    name: String,
    oid: String,
}

impl User {
    async fn find(login: &mut Login, name: &str) -> Result<Option<Self>, DatabaseError> {
        let query = format!("SELECT oid FROM pg_roles WHERE rolname = {}", escape_literal(name));
        let oid = login.transact(&query).await?.pop();
        Ok(oid.map(|oid| Self { name: escape_identifier(name), oid: escape_literal(&oid) }))
    }

    /// Signals the user's connections, and returns whether there were any.
    async fn terminate(&self, login: &mut Login) -> Result<bool, DatabaseError> {
        let oid = &self.oid;
        let query = format!(
            "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usesysid = {oid}"
        );
        login.transact(&query).await.map(|signaled| !signaled.is_empty()).map_err(|error| {
            let hint = "grant the issuer's login pg_signal_backend";
            error.with_hint(SqlState::INSUFFICIENT_PRIVILEGE.code(), hint)
        })
    }

    async fn end_connections(&self, login: &mut Login) -> Result<(), DatabaseError> {
        let mut pause = EXIT_PAUSE;
        while self.terminate(login).await? {
            sleep(pause).await;
            pause *= 2;
        }
        Ok(())
    }
}
