//! Describes the errors of MySQL and MariaDB without the server's own text.

use std::fmt::Display;

use crate::error::DatabaseError;
use crate::error::ErrorKind::{Credentials, PasswordRejected, Refused, Unavailable};

pub(super) const NO_SUCH_CONNECTION: &str = "1094";
pub(super) const KILL_DENIED: &str = "1095";
pub(super) const TABLE_DENIED: &str = "1142";
/// The procedure does not exist, or the user may not run it.
pub(super) const NO_USABLE_PROCEDURE: [&str; 2] = ["1305", "1370"];
pub(super) const USER_LIMIT_REACHED: [&str; 2] = ["1203", "1226"];
pub(super) const PRIVILEGE_MISSING: &str = "1227";
pub(super) const NOT_SUPPORTED: &str = "1235";
pub(super) const PREVENTED_BY_OPTION: &str = "1290";
pub(super) const PASSWORD_NOT_VALID: &str = "1819";

pub(super) fn describe(number: u16) -> DatabaseError {
    let (kind, meaning) = match number {
        1045 | 1698 => (Credentials, "access denied"),
        1130 => (Refused, "connections from this address are not allowed"),
        1129 => (
            Refused,
            "this host is blocked after too many connection errors; flush the server's host cache",
        ),
        3955 | 4150 => (
            Refused,
            "the account is blocked after too many failed logins; unlock it or run FLUSH PRIVILEGES",
        ),
        3118 | 4151 => (Refused, "the account is locked"),
        1820 | 1862 => (Refused, "the password has expired"),
        3159 => (Refused, "the server requires TLS"),
        1044 => (Refused, "the user has no access to the database"),
        1049 => (Refused, "the database does not exist"),
        1095 => (Refused, "the user is not allowed to terminate connections"),
        1142 | 1143 | 1227 => (Refused, "the user has insufficient privileges"),
        1959 | 3523 => (Refused, "the role does not exist"),
        1819 => (PasswordRejected, "the password does not satisfy the server's password policy"),
        3638 => (PasswordRejected, "the server's password history policy forbids the password"),
        4165 => (PasswordRejected, "the password is too similar to the current one"),
        4006 => (Refused, "the user is the definer of a view or stored program"),
        1040 | 1203 | 1226 => (Unavailable, "too many connections"),
        1053 | 1317 | 1927 => (Unavailable, "the statement was interrupted"),
        1205 | 1213 => (Unavailable, "another transaction holds a lock"),
        1290 | 1836 => (Unavailable, "a server option such as read_only prevents the change"),
        _ => (Refused, "unexpected error"),
    };
    DatabaseError::from_server(kind, number.to_string(), meaning)
        .failed_login_if(kind == Credentials)
}

pub(super) fn disconnected(error: impl Display) -> DatabaseError {
    DatabaseError::unavailable(format_args!("the connection to the database failed: {error}"))
}

pub(super) fn malformed() -> DatabaseError {
    DatabaseError::refused(
        "the server sent an invalid response: check that the variable url points to MySQL or MariaDB",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocked_host_or_account_is_explained_and_not_taken_for_a_wrong_password() {
        for number in [1129, 3955, 4150] {
            let error = describe(number);
            assert_eq!(error.kind(), Refused);
            assert!(error.to_string().contains("blocked"), "{error}");
        }
    }

    #[test]
    fn every_password_policy_error_is_a_rejected_password() {
        for number in [1819, 3638, 4165] {
            assert_eq!(describe(number).kind(), PasswordRejected, "{number}");
        }
    }
}
