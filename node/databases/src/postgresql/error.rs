//! Describes PostgreSQL's errors without the server's own text.

use conclave_common::exit::error_chain;
use tokio_postgres::error::{DbError, SqlState};

use crate::error::DatabaseError;
use crate::error::ErrorKind::{Credentials, PasswordRejected, Refused, Unavailable};
use crate::tls::NO_TLS_HINT;

/// Length of an SQLSTATE code.
const CODE_LEN: usize = 5;
/// The classes of codes that may not recur: connection, rollback, resources, operator intervention, and internal errors,
/// which include concurrent changes of a role.
const TEMPORARY_CLASSES: [&str; 5] = ["08", "40", "53", "57", "XX"];
/// Hints for errors of the driver.
const HINTS: [(&str, &str); 2] = [
    ("does not support TLS", NO_TLS_HINT),
    ("did not use channel binding", "use channel_binding=prefer in the variable url"),
];

pub(super) fn describe(error: &tokio_postgres::Error) -> DatabaseError {
    let Some(state) = error.code() else {
        let text = error_chain(error);
        return DatabaseError::unavailable(
            match HINTS.iter().find(|(pattern, _)| text.contains(pattern)) {
                Some((_, hint)) => format!("{text}: {hint}"),
                None => text,
            },
        );
    };
    // This is how a standby refuses `READ WRITE`. The message depends on the server's language.
    let routine = error.as_db_error().and_then(DbError::routine);
    if *state == SqlState::FEATURE_NOT_SUPPORTED && routine == Some("call_bool_check_hook") {
        return DatabaseError::replica();
    }
    let code: String =
        state.code().chars().filter(char::is_ascii_alphanumeric).take(CODE_LEN).collect();
    let is_about_password =
        error.as_db_error().is_some_and(|one| one.message().starts_with("password "));
    let (kind, meaning) = match *state {
        SqlState::INVALID_PASSWORD => (Credentials, "password authentication failed"),
        // Poolers use the next two codes for a rejected password, too.
        SqlState::INVALID_AUTHORIZATION_SPECIFICATION => {
            (Credentials, "the role is not allowed to connect, or not from this address")
        }
        SqlState::PROTOCOL_VIOLATION => (Credentials, "a connection pooler rejected the request"),
        // The module passwordcheck has no code of its own.
        SqlState::INVALID_PARAMETER_VALUE if is_about_password => {
            (PasswordRejected, "the password does not satisfy the server's password policy")
        }
        SqlState::INVALID_CATALOG_NAME => (Refused, "the database does not exist"),
        SqlState::INSUFFICIENT_PRIVILEGE => (Refused, "the role has insufficient privileges"),
        SqlState::UNDEFINED_OBJECT => (Refused, "the role does not exist"),
        SqlState::DEPENDENT_OBJECTS_STILL_EXIST => (Refused, "objects still depend on the user"),
        SqlState::LOCK_NOT_AVAILABLE => (Unavailable, "another transaction holds a lock"),
        SqlState::TOO_MANY_CONNECTIONS => (Unavailable, "too many connections"),
        SqlState::CANNOT_CONNECT_NOW => (Unavailable, "the server is starting or stopping"),
        SqlState::READ_ONLY_SQL_TRANSACTION => (Unavailable, "the server is read-only"),
        _ if TEMPORARY_CLASSES.iter().any(|class| code.starts_with(class)) => {
            (Unavailable, "the request could not be completed")
        }
        _ => (Refused, "unexpected error"),
    };
    // The routine covers LDAP and PAM. A missing rule in `pg_hba.conf` and the outage of a pooler lock nothing.
    let is_failed_login = *state == SqlState::INVALID_PASSWORD
        || routine == Some("auth_failed")
        || kind == Credentials
            && error
                .as_db_error()
                .is_some_and(|one| one.message().ends_with("authentication failed"));
    DatabaseError::from_server(kind, code, meaning).failed_login_if(is_failed_login)
}

pub(super) fn has_state(error: &DatabaseError, state: &SqlState) -> bool {
    error.code() == Some(state.code())
}
