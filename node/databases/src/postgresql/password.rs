//! A role changes its own password, without locking out the clients of a connection pooler.

use postgres_protocol::escape::escape_identifier;
use tokio_postgres::error::SqlState;
use zeroize::Zeroizing;

use super::connection::{Login, LoginTarget, SAFEGUARDS};
use super::error::has_state;
use super::scram::{ITERATIONS, ScramParameters};
use crate::driver::LOCK_IDLE_SECONDS;
use crate::error::{DatabaseError, ErrorKind};

const POOLER_REMEDY: &str = "point the variable url at the database itself, or configure the \
                             pooler to query the database (auth_query in PgBouncer)";

/// In a transaction, a pooler keeps the server connection for this client. A session can change only the password of
/// its current role.
fn begin(lock: i64) -> String {
    format!(
        "BEGIN; {SAFEGUARDS}; SET LOCAL ROLE NONE; \
         SET LOCAL idle_in_transaction_session_timeout = '{LOCK_IDLE_SECONDS}s'; \
         SELECT FROM pg_advisory_xact_lock({lock})"
    )
}

/// Opens the transaction that [`change`] commits.
pub(super) async fn lock(login: &mut Login, key: i64) -> Result<(), DatabaseError> {
    let served_by = match login.query(&format!("{}; SELECT pg_backend_pid()", begin(key))).await {
        Err(error) if has_state(&error, &SqlState::LOCK_NOT_AVAILABLE) => {
            Err(DatabaseError::rotation_in_progress())
        }
        result => result.map_err(|error| {
            let hint = "grant the role EXECUTE on pg_advisory_xact_lock(bigint)";
            error.with_hint(SqlState::INSUFFICIENT_PRIVILEGE.code(), hint)
        }),
    }?;
    let is_pooled = login.backend_pid.is_some_and(|pid| served_by != [pid.to_string()]);
    if is_pooled && login.scram.is_none() {
        return Err(DatabaseError::refused(format!(
            "cannot verify that the connection pooler in front of the database would accept a new \
             password: {POOLER_REMEDY} and store the password as scram-sha-256"
        )));
    }
    Ok(())
}

pub(super) async fn change(
    target: &LoginTarget,
    mut login: Login,
    current: &str,
    next: &str,
    lock: i64,
) -> Result<(), DatabaseError> {
    let role = escape_identifier(target.username());
    let before = login.scram.take().map_or_else(|| ScramParameters::generate(ITERATIONS), Ok)?;
    set_password(&mut login, &role, &target.verifier(next)?, &begin(lock)).await?;
    let mut tested = match target.log_in(next).await {
        Err(error) if has_state(&error, &SqlState::TOO_MANY_CONNECTIONS) => {
            // There may be room for one connection only.
            drop(login);
            target.log_in(next).await?
        }
        // Nobody can have logged in with the new password, so it is safe to restore the old one.
        Err(error) if error.kind() == ErrorKind::Credentials => {
            let restored = set_password(&mut login, &role, &before.verifier(current), "").await;
            return Err(error.after_restoring(restored, POOLER_REMEDY));
        }
        // After any other error, the next attempt will find that the new password works.
        tested => {
            // A pooler may need this server connection for the next statement.
            drop(login);
            tested?
        }
    };
    tested.ensure_primary().await
}

/// Sets the password in the open transaction, commits it, and runs `then` in the same statement,
/// before a pooler can give the connection to others.
async fn set_password(
    login: &mut Login,
    role: &str,
    verifier: &str,
    then: &str,
) -> Result<(), DatabaseError> {
    // ALTER ROLE takes no parameters; the verifier contains no quotes.
    let statement =
        Zeroizing::new(format!("ALTER ROLE {role} WITH PASSWORD '{verifier}'; COMMIT; {then}"));
    login.query(&statement).await.map(drop).map_err(|error| {
        error
            .with_hint(
                SqlState::INSUFFICIENT_PRIVILEGE.code(),
                "on Amazon RDS with rds.restrict_password_commands, grant the role rds_password",
            )
            .with_hint(
                SqlState::INVALID_AUTHORIZATION_SPECIFICATION.code(),
                "if the extension credcheck is loaded, enable credcheck.encrypted_password_allowed",
            )
    })
}
