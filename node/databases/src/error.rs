//! Why a step in a database failed, in words that are safe to show to any caller.

use std::fmt::Display;

use conclave_outbound::lockout::{Rejected, Verdict};

/// PostgreSQL has checked the password itself, and it counts no failures. LDAP and PAM, which do, have another code.
pub(crate) const REJECTION_WITHOUT_LOCKOUT: &str = "28P01";

/// What a failure means for the next attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorKind {
    /// The variable `url` or `ca-cert` is invalid.
    Settings,
    /// The server cannot be reached, does not respond, or is busy. The step may have taken effect.
    Unavailable,
    /// The server rejected Conclave's own login, which is temporary if its password is being rotated.
    Credentials,
    /// The server refused the step, and would refuse it again.
    Refused,
    /// The server rejected a new password by its policy, and changed nothing. It may accept another password.
    PasswordRejected,
    /// A new password was in use for a moment, and then the old one was restored.
    Undone,
}

/// A failed step. Its text never contains an address, a username, a password, or the server's own message, which may
/// contain any of them.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct DatabaseError {
    kind: ErrorKind,
    code: Option<String>,
    text: String,
    is_lasting_access: bool,
    /// Whether the server has checked a password and found it wrong, which can lead to a lockout.
    is_failed_login: bool,
}

impl DatabaseError {
    /// An error without a code.
    pub fn new(kind: ErrorKind, text: impl Display) -> Self {
        Self {
            kind,
            code: None,
            text: text.to_string(),
            is_lasting_access: false,
            is_failed_login: false,
        }
    }

    /// What the failure means for the next attempt.
    pub fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// Whether the server is working, and would refuse the same step again.
    pub fn is_refusal(&self) -> bool {
        matches!(self.kind, ErrorKind::Refused | ErrorKind::PasswordRejected)
    }

    /// Adds a remedy, if the server's policy has rejected a password.
    #[must_use]
    pub fn with_password_remedy(self, remedy: &str) -> Self {
        if self.kind == ErrorKind::PasswordRejected {
            Self { text: format!("{self}; {remedy}"), ..self }
        } else {
            self
        }
    }

    /// PostgreSQL's SQLSTATE or MySQL's error number, if the server sent one.
    pub fn code(&self) -> Option<&str> {
        self.code.as_deref()
    }

    /// Whether a role was refused because its users could keep access after their leases.
    pub fn is_lasting_access(&self) -> bool {
        self.is_lasting_access
    }

    pub(crate) fn from_server(kind: ErrorKind, code: String, meaning: &str) -> Self {
        let text = format!("error from the database: {meaning} ({code})");
        Self { code: Some(code), ..Self::new(kind, text) }
    }

    pub(crate) fn failed_login_if(self, is_failed_login: bool) -> Self {
        Self { is_failed_login, ..self }
    }

    /// What this failure of a login says about its password.
    pub(crate) fn verdict(&self) -> Verdict {
        if self.is_failed_login {
            Verdict::rejected(self.code().unwrap_or_default(), self)
        } else {
            Verdict::Unknown
        }
    }

    pub(crate) fn rejected(rejected: &Rejected) -> Self {
        let exception = match rejected.code.as_str() {
            REJECTION_WITHOUT_LOCKOUT => ", except to revoke a lease",
            _ => "",
        };
        let text = format!(
            "{rejected}{exception}; to retry now, run `conclave lease sweep ISSUER` or request a rotation"
        );
        Self { code: Some(rejected.code.clone()), ..Self::new(ErrorKind::Credentials, text) }
    }

    pub(crate) fn settings(text: impl Display) -> Self {
        Self::new(ErrorKind::Settings, text)
    }

    pub(crate) fn unavailable(text: impl Display) -> Self {
        Self::new(ErrorKind::Unavailable, text)
    }

    pub(crate) fn refused(text: impl Display) -> Self {
        Self::new(ErrorKind::Refused, text)
    }

    pub(crate) fn replica() -> Self {
        Self::unavailable("the server is read-only: point the variable url at the primary")
    }

    pub(crate) fn rotation_in_progress() -> Self {
        Self::unavailable("the session of an earlier attempt still holds the lock of this rotation")
    }

    /// Refuses a role with which the holder of a lease could keep access.
    pub(crate) fn lasting_access(role: &str, privilege: &str) -> Self {
        let text = format!(
            "dynamic/role {role:?} has {privilege}, directly or through another role, so a leased \
             user could keep access after its lease; remove that privilege or use another role"
        );
        Self { is_lasting_access: true, ..Self::refused(text) }
    }

    /// Adds a remedy, if the error has this code.
    pub(crate) fn with_hint(self, code: &str, hint: &str) -> Self {
        if self.code() == Some(code) {
            Self { text: format!("{self}; {hint}"), ..self }
        } else {
            self
        }
    }

    /// Marks the failed login as that of a new user, and not Conclave's own.
    pub(crate) fn of_new_user(self) -> Self {
        self.in_step("the new user cannot log in")
    }

    /// Names the step that failed after Conclave's own login had succeeded.
    pub(crate) fn in_step(self, step: &str) -> Self {
        let kind = if self.kind == ErrorKind::Credentials { ErrorKind::Refused } else { self.kind };
        Self { kind, text: format!("{step}: {self}"), ..self }
    }

    /// Reports a new password that was rejected with this error, and the attempt to restore the old one.
    pub(crate) fn after_restoring(self, restored: Result<(), Self>, remedy: &str) -> Self {
        match restored {
            Ok(()) => Self::new(
                ErrorKind::Undone,
                format!(
                    "the new password was set but then rejected, so the old one was restored: \
                     {self}. A connection pooler has a copy of the old password: {remedy}"
                ),
            ),
            Err(error) => Self::refused(format!(
                "the new password was set but then rejected ({self}), and restoring the old one \
                 failed ({error}): set the role's password in the database manually to the value \
                 of this variable"
            )),
        }
    }
}

/// Rejects the variable `url`. The reason must not repeat the value, which is a secret.
pub(crate) fn invalid_url<T>(reason: impl Display) -> Result<T, DatabaseError> {
    Err(DatabaseError::settings(format_args!("invalid variable url: {reason}")))
}
