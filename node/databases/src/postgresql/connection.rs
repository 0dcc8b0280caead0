//! Logs in to PostgreSQL, and runs statements.

use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use rustls::ClientConfig;
use tokio::task::AbortHandle;
use tokio_postgres::config::{SslNegotiation, TargetSessionAttrs};
use tokio_postgres::{Client, Config, SimpleQueryMessage};
use zeroize::Zeroizing;

use super::error::describe;
use super::scram::ScramParameters;
use super::stream::{CapturedBytes, Connector};
use super::url::{self, Url};
use crate::database::Settings;
use crate::error::DatabaseError;
use crate::tls;

/// How long connecting may take.
const CONNECT_DEADLINE: Duration = Duration::from_secs(8);
/// Overrides the inherited settings that a step depends on. The overrides are local to the transaction, because a pooler
/// may give the session to others.
///
/// - A standby refuses `READ WRITE`, so no transaction can take its data for that of the primary.
/// - Users must not be able to substitute their own functions or operators, or to block a step with a lock.
/// - A change that was reported must survive a crash, and a failover to a synchronous standby.
/// - A default role is kept only if it can manage users, because the login may have no other way to use `CREATEROLE`.
/// - `transaction_timeout` exists since PostgreSQL 17.
pub(super) const SAFEGUARDS: &str = "\
    SET LOCAL statement_timeout = '15s'; \
    SET TRANSACTION ISOLATION LEVEL READ COMMITTED, READ WRITE; \
    SET LOCAL search_path = pg_catalog, pg_temp; \
    SET LOCAL lock_timeout = '1s'; \
    SET LOCAL idle_in_transaction_session_timeout = 0; \
    SET LOCAL exit_on_error = off; \
    SELECT WHERE concat( \
        CASE WHEN current_setting('transaction_timeout', true) <> '0' \
            THEN set_config('transaction_timeout', '0', true) END, \
        CASE WHEN current_setting('synchronous_commit') IN ('off', 'local') \
            THEN set_config('synchronous_commit', 'on', true) END, \
        CASE WHEN (SELECT NOT (rolcreaterole OR rolsuper) FROM pg_roles WHERE rolname = current_user) \
            THEN set_config('role', 'none', true) END \
    ) IS NULL";
/// Finds a server that was made read-only as a whole, as the former primary is in a switchover without a restart.
const READ_ONLY_SERVER: &str = "\
    SELECT 1 WHERE current_setting('default_transaction_read_only')::bool AND EXISTS ( \
        SELECT FROM pg_settings WHERE name = 'default_transaction_read_only' \
            AND source IN ('configuration file', 'command line'))";

/// Where, how and as whom to log in.
#[derive(Clone)]
pub(super) struct LoginTarget {
    config: Config,
    tls: Option<Arc<ClientConfig>>,
    scram_iterations: NonZeroU32,
}

impl LoginTarget {
    pub(super) async fn new(settings: &Settings<'_>) -> Result<Self, DatabaseError> {
        let Url { mut config, tls: mode, scram_iterations } = url::parse(settings.url)?;
        let username = settings.username.trim();
        config.user(username).application_name("conclave").connect_timeout(CONNECT_DEADLINE);
        if config.get_dbname().is_none() {
            // The server's default, which must not change with the user.
            config.dbname(username);
        }
        let mut tls = tls::client_config(settings.ca_cert, mode).await?;
        if let Some(tls) = &mut tls
            && config.get_ssl_negotiation() == SslNegotiation::Direct
        {
            tls.alpn_protocols = vec![b"postgresql".to_vec()];
        }
        Ok(Self { config, tls: tls.map(Arc::new), scram_iterations })
    }

    /// The verifier for a password that Conclave has generated.
    pub(super) fn verifier(&self, password: &str) -> Result<Zeroizing<String>, DatabaseError> {
        Ok(ScramParameters::generate(self.scram_iterations)?.verifier(password))
    }

    pub(super) fn username(&self) -> &str {
        self.config.get_user().unwrap_or_default()
    }

    pub(super) fn for_user(&self, name: &str) -> Self {
        let mut target = self.clone();
        target.config.user(name);
        target
    }

    /// Keeps `target_session_attrs` from taking the primary for a standby because the user is read-only by default.
    pub(super) fn override_read_only_default(&mut self) {
        if self.config.get_target_session_attrs() == TargetSessionAttrs::ReadWrite {
            let options = self.config.get_options().unwrap_or_default();
            let options = format!("{options} -c default_transaction_read_only=off");
            self.config.options(options);
        }
    }

    pub(super) fn for_database(&self, name: &str) -> Self {
        let mut target = self.clone();
        target.config.dbname(name);
        target
    }

    pub(super) async fn log_in(&self, password: &str) -> Result<Login, DatabaseError> {
        let mut config = self.config.clone();
        config.password(password);
        let captured = CapturedBytes::default();
        let connector = Connector { tls: self.tls.clone(), captured: captured.clone() };
        let (client, connection) =
            config.connect(connector).await.map_err(|error| describe(&error))?;
        let task = tokio::spawn(connection).abort_handle();
        let (backend_pid, scram) = captured.parse();
        Ok(Login { client, task, is_waiting: false, accepts_standby: false, backend_pid, scram })
    }
}

/// A successful login.
pub(crate) struct Login {
    client: Client,
    task: AbortHandle,
    is_waiting: bool,
    /// Whether transactions omit the safeguard that fails on a standby.
    pub(super) accepts_standby: bool,
    /// The server process, as reported during the login.
    pub(super) backend_pid: Option<i32>,
    /// The parameters of the SCRAM verifier; none if another method was used.
    pub(super) scram: Option<ScramParameters>,
}

impl Login {
    /// Runs statements, and returns the first column of their rows.
    pub(super) async fn query(&mut self, statements: &str) -> Result<Vec<String>, DatabaseError> {
        self.is_waiting = true;
        let messages = self.client.simple_query(statements).await;
        self.is_waiting = false;
        let first_column = |message| {
            let SimpleQueryMessage::Row(row) = message else { return None };
            row.try_get(0).ok()?.map(str::to_owned)
        };
        Ok(messages
            .map_err(|error| describe(&error))?
            .into_iter()
            .filter_map(first_column)
            .collect())
    }

    /// Like [`Self::query`], as one transaction with [`SAFEGUARDS`].
    pub(super) async fn transact(
        &mut self,
        statements: &str,
    ) -> Result<Vec<String>, DatabaseError> {
        let access = if self.accepts_standby { "READ ONLY" } else { "READ WRITE" };
        let safeguards = SAFEGUARDS.replace("READ WRITE", access);
        self.query(&Zeroizing::new(format!("{safeguards}; {statements}"))).await
    }

    /// Fails on a standby.
    pub(super) async fn ensure_primary(&mut self) -> Result<(), DatabaseError> {
        self.transact("").await.map(drop)
    }

    /// Fails on a standby, and on a server that is configured to be read-only.
    pub(super) async fn ensure_writable(&mut self) -> Result<(), DatabaseError> {
        if self.transact(READ_ONLY_SERVER).await?.is_empty() {
            Ok(())
        } else {
            Err(DatabaseError::replica())
        }
    }
}

impl Drop for Login {
    fn drop(&mut self) {
        // The driver would keep the socket open until the response arrives, which may be never.
        if self.is_waiting {
            self.task.abort();
        }
    }
}
