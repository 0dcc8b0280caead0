//! The steps for MySQL and MariaDB. For leases, the login needs `CREATE USER`, `PROCESS`, `SELECT` on `mysql.user`,
//! the roles that it grants `WITH ADMIN OPTION`, and either `CONNECTION_ADMIN` or a provider's kill procedure.
//!
//! A step gets its connection from `connect` or after `ping`, both of which fail on a replica. A step that writes checks
//! again afterward, because a server that was demoted in between does not pass the change on.
//!
//! This module speaks the small part of the protocol that it needs. `mysql_async` accepts no certificate verifier, so
//! it could not follow the rules of [`crate::tls`], and `mysql_common` would add a second implementation of RSA.
//!
//! MySQL removes passwords from the statements that it logs. MariaDB does not, and therefore gets a hash.

mod connection;
mod error;
mod grants;
mod plugin;
mod quoting;
mod sessions;
mod url;
mod wire;

use zeroize::Zeroizing;

use self::connection::{Login, LoginTarget};
use self::error::{
    NOT_SUPPORTED, PASSWORD_NOT_VALID, PREVENTED_BY_OPTION, PRIVILEGE_MISSING, USER_LIMIT_REACHED,
};
use self::plugin::native_hash;
use self::quoting::{account, identifier, literal};
use self::sessions::{end_all_sessions, end_sessions};
use crate::database::{NewUser, RoleReport, Settings, UserState};
use crate::driver::{Driver, LOCK_IDLE_SECONDS};
use crate::error::{DatabaseError, ErrorKind};

/// MariaDB does not show a lock in `mysql.user`, so the same statement sets a limit that it does show.
const LOCK_MARK: &str = "WITH MAX_CONNECTIONS_PER_HOUR 1 ";

pub(crate) struct MySql {
    target: LoginTarget,
    username: String,
}

impl MySql {
    pub(crate) async fn new(settings: &Settings<'_>) -> Result<Self, DatabaseError> {
        let target = LoginTarget::new(settings).await?;
        Ok(Self { target, username: settings.username.trim().to_owned() })
    }

    async fn test_password(&self, password: &str) -> Result<(), DatabaseError> {
        self.log_in(password).await?.require_primary().await
    }

    /// Logs in as a new user, and makes its role the default, without which it has no privileges. On MariaDB, only the
    /// user itself can do that without write access to the system tables.
    async fn activate(&self, user: &NewUser<'_>) -> Result<Login, DatabaseError> {
        let mut login = self.target.log_in(user.name, user.password).await?;
        if login.is_mariadb {
            let role = identifier(user.role);
            login.require_primary().await?;
            login.query(&format!("SET DEFAULT ROLE {role}")).await?;
            login.query(&format!("SET ROLE {role}")).await?;
        }
        let database = &self.target.url.database;
        if !database.is_empty() {
            login.query(&format!("USE {}", identifier(database))).await?;
        }
        Ok(login)
    }
}

impl Driver for MySql {
    type Connection = Login;

    async fn log_in(&self, password: &str) -> Result<Login, DatabaseError> {
        let mut login = self.target.log_in(&self.username, password).await?;
        // Without this mode, a late GRANT would create a dropped user again, without a password.
        let mode = if login.is_mariadb { ",NO_AUTO_CREATE_USER" } else { "" };
        let session = format!(
            "SET NAMES utf8mb4, sql_mode = 'NO_BACKSLASH_ESCAPES{mode}', autocommit = 1, \
             lock_wait_timeout = 5, sql_select_limit = {}",
            u64::MAX
        );
        login.query(&session).await?;
        Ok(login)
    }

    async fn ping(login: &mut Login) -> Result<(), DatabaseError> {
        login.require_primary().await
    }

    async fn create_user(
        &self,
        login: &mut Login,
        user: &NewUser<'_>,
    ) -> Result<(), DatabaseError> {
        let (account, role) = (account(user.name), identifier(user.role));
        let create = format!("CREATE USER IF NOT EXISTS {account} IDENTIFIED BY");
        let create = Zeroizing::new(if login.is_mariadb {
            format!("{create} PASSWORD '{}'", *native_hash(user.password))
        } else {
            format!("{create} {}", *literal(user.password))
        });
        send_password(login, &create).await?;
        login.query(&format!("GRANT {role} TO {account}")).await.map_err(|error| {
            // MariaDB reports a missing admin option with the code of a failed login.
            error.in_step("cannot grant the role to the new user")
        })?;
        if !login.is_mariadb {
            login.query(&format!("ALTER USER {account} DEFAULT ROLE {role}")).await?;
        }
        login.require_primary().await?;
        let mut session = self.activate(user).await.map_err(DatabaseError::of_new_user)?;
        check_grants(&mut session, user.role).await.map(drop)
    }

    async fn check_role(
        &self,
        _: &mut Login,
        role: &str,
        user: Option<&NewUser<'_>>,
    ) -> Result<Option<RoleReport>, DatabaseError> {
        let Some(user) = user else { return Ok(None) };
        let check = async {
            check_grants(&mut self.target.log_in(user.name, user.password).await?, role).await
        };
        match check.await {
            Err(error) if error.is_lasting_access() => Err(error),
            checked => Ok(checked.ok()),
        }
    }

    async fn lock_user(login: &mut Login, name: &str) -> Result<(), DatabaseError> {
        lock_account(login, name, "").await?;
        require_process(login).await?;
        end_sessions(login, name).await?;
        // The revocation is reported after this step. A user that cannot be dropped stays locked, and `drop_user`
        // reports the reason.
        if let Err(error) = drop_account(login, name).await
            && error.kind() != ErrorKind::Refused
        {
            return Err(error);
        }
        // A login that was in progress when the user was locked was not listed then.
        end_all_sessions(login, name).await?;
        login.require_primary().await
    }

    async fn suspend_user(login: &mut Login, name: &str) -> Result<UserState, DatabaseError> {
        lock_account(login, name, LOCK_MARK).await?;
        require_process(login).await?;
        end_sessions(login, name).await?;
        let exists = user_state(login, name).await? != UserState::Missing;
        login.require_primary().await?;
        Ok(if exists { UserState::Locked } else { UserState::Missing })
    }

    async fn end_sessions(mut login: Login, name: &str) -> Result<UserState, DatabaseError> {
        require_process(&mut login).await?;
        let state = user_state(&mut login, name).await?;
        end_all_sessions(&mut login, name).await.map(|()| state)
    }

    async fn drop_user(&self, login: &mut Login, name: &str, _: &str) -> Result<(), DatabaseError> {
        drop_account(login, name).await?;
        end_sessions(login, name).await?;
        login.require_primary().await
    }

    async fn list_users(login: &mut Login, prefix: &str) -> Result<Vec<String>, DatabaseError> {
        let mut names = login.query("SELECT user FROM mysql.user WHERE host = '%'").await?;
        names.retain(|name| name.starts_with(prefix));
        Ok(names)
    }

    async fn count_replicas(login: &mut Login) -> Result<usize, DatabaseError> {
        let query =
            "SELECT 1 FROM information_schema.processlist WHERE command LIKE 'Binlog Dump%'";
        Ok(login.query(query).await?.len())
    }

    async fn lock_password(login: &mut Login, key: i64) -> Result<(), DatabaseError> {
        // MySQL needs no lock, because its statement names the password that it replaces.
        if !login.is_mariadb {
            return Ok(());
        }
        login.query(&format!("SET wait_timeout = {LOCK_IDLE_SECONDS}")).await?;
        match login.query(&format!("SELECT GET_LOCK('conclave-{key:x}', 1) <=> 1")).await {
            Ok(rows) if rows != ["1"] => Err(DatabaseError::rotation_in_progress()),
            // Some versions of Galera have no named locks. The timeout still limits the delay.
            Err(error) if error.code() == Some(NOT_SUPPORTED) => Ok(()),
            result => result.map(drop),
        }
    }

    async fn change_password(
        &self,
        mut login: Login,
        current: &str,
        next: &str,
        _: i64,
    ) -> Result<(), DatabaseError> {
        set_password(&mut login, current, next).await?;
        login.require_primary().await?;
        match self.test_password(next).await {
            Err(error) if error.code().is_some_and(|code| USER_LIMIT_REACHED.contains(&code)) => {
                // There may be room for one connection only.
                drop(login);
                self.test_password(next).await
            }
            // Nobody can have logged in with the new password, so it is safe to restore the old one.
            Err(error) if error.kind() == ErrorKind::Credentials => {
                login.require_primary().await?;
                let restored = set_password(&mut login, next, current).await;
                Err(error
                    .after_restoring(restored, "point the variable url at the database itself"))
            }
            tested => tested,
        }
    }
}

/// Asks in the new user's own session, because the issuer's login may not be allowed to see the grants of a role.
async fn check_grants(session: &mut Login, role: &str) -> Result<RoleReport, DatabaseError> {
    // The holder can change its default role, and activate MySQL's mandatory roles.
    let active = if session.is_mariadb { identifier(role) } else { "ALL".to_owned() };
    session.query(&format!("SET ROLE {active}")).await?;
    session.query("SET sql_mode = '', sql_quote_show_create = 1").await?;
    // On MariaDB, one line has the hash of the user's password.
    let grants = Zeroizing::new(session.query("SHOW GRANTS").await?);
    if let Some(privilege) = grants::lasting_privilege(&grants) {
        return Err(DatabaseError::lasting_access(role, &privilege));
    }
    Ok(RoleReport { stored_code: grants::stored_code_privilege(&grants), settings: Ok(()) })
}

/// Without `PROCESS`, the process list silently omits other users, whereas this table reports an error.
async fn require_process(login: &mut Login) -> Result<(), DatabaseError> {
    let probe = login.query("SELECT 1 FROM information_schema.innodb_cmp LIMIT 1").await;
    probe
        .map(drop)
        .map_err(|error| error.with_hint(PRIVILEGE_MISSING, "grant the issuer's login PROCESS"))
}

/// Recognizes only a lock with [`LOCK_MARK`].
async fn user_state(login: &mut Login, name: &str) -> Result<UserState, DatabaseError> {
    let query = format!(
        "SELECT max_connections FROM mysql.user WHERE host = '%' AND user = {}",
        *literal(name)
    );
    Ok(match login.query(&query).await?.pop().as_deref() {
        None => UserState::Missing,
        Some("1") => UserState::Locked,
        Some(_) => UserState::Unlocked,
    })
}

async fn lock_account(login: &mut Login, name: &str, mark: &str) -> Result<(), DatabaseError> {
    match login.query(&format!("ALTER USER IF EXISTS {} {mark}ACCOUNT LOCK", account(name))).await {
        // If the user does not exist, MySQL validates an empty password before it considers IF EXISTS.
        Err(error) if error.code() == Some(PASSWORD_NOT_VALID) => {
            if user_state(login, name).await? == UserState::Missing { Ok(()) } else { Err(error) }
        }
        result => result.map(drop),
    }
}

async fn drop_account(login: &mut Login, name: &str) -> Result<(), DatabaseError> {
    login.query(&format!("DROP USER IF EXISTS {}", account(name))).await.map(drop)
}

/// Unlike `ALTER USER` on MariaDB, `SET PASSWORD` needs no privilege.
async fn set_password(login: &mut Login, old: &str, new: &str) -> Result<(), DatabaseError> {
    let statement = Zeroizing::new(if login.is_mariadb {
        format!("SET PASSWORD = '{}'", *native_hash(new))
    } else {
        format!("SET PASSWORD = {} REPLACE {}", *literal(new), *literal(old))
    });
    send_password(login, &statement).await
}

/// MariaDB refuses a hash with the same code as a write to a replica, but only the latter is temporary.
async fn send_password(login: &mut Login, statement: &str) -> Result<(), DatabaseError> {
    match login.query(statement).await {
        Err(error) if login.is_mariadb && error.code() == Some(PREVENTED_BY_OPTION) => {
            login.require_primary().await?;
            let meaning = "the server does not accept password hashes; if it has a password \
                           validation plugin, disable strict_password_validation";
            let code = PREVENTED_BY_OPTION.to_owned();
            Err(DatabaseError::from_server(ErrorKind::Refused, code, meaning))
        }
        result => result.map(drop),
    }
}
