//! `postgresql/password` rotates the password of a PostgreSQL role, which changes it itself.
//!
//! It reads the variables next to the rotated one: `url` (`db.example.com:5432/app`, or a
//! `postgresql://` URL without credentials), `username`, and for a private certificate authority
//! `ca-cert` (PEM). The connection uses TLS with a verified certificate, unless the URL has
//! `sslmode=disable`. The server gets a SCRAM verifier, so that the new password is not in its
//! logs.
//!
//! A connection pooler may have a copy of the old password and refuse the new one. So the new
//! password is tested while the connection that has set it is still open; if it is refused, that
//! connection restores the old one.

mod certificate;
mod connection;
mod scram;
mod url;

use std::collections::BTreeMap;

use conclave_storage::seal::RotationBytes;
use futures::future::BoxFuture;
use postgres_protocol::password::scram_sha_256;
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, SimpleQueryMessage};
use zeroize::Zeroizing;

use self::connection::{Login, LoginError, LoginTarget, describe_error};
use super::rotator::{RotationTarget, Rotator};
use crate::running_node::rotations::RotationError;

/// The annotation with the length of the password.
const LENGTH: &str = "rotation/postgresql/password/length";
/// Length without it.
const LENGTH_DEFAULT: usize = 20;
/// Shorter passwords could be guessed; longer ones are not accepted everywhere.
const LENGTHS: std::ops::RangeInclusive<usize> = 16..=256;
/// Characters that need no quoting anywhere.
const LETTERS: &[u8; 62] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";
/// Rotates the password of a PostgreSQL role.
pub(super) struct PasswordRotator;

impl Rotator for PasswordRotator {
    fn name(&self) -> &'static str {
        "postgresql/password"
    }

    fn siblings(&self) -> (&'static [&'static str], &'static [&'static str]) {
        (&["url", "username"], &["ca-cert"])
    }

    fn next_value(
        &self,
        annotations: &BTreeMap<String, String>,
        mut random: RotationBytes<'_>,
    ) -> Result<Zeroizing<String>, RotationError> {
        let length = match annotations.get(LENGTH) {
            None => LENGTH_DEFAULT,
            Some(text) => {
                text.parse().ok().filter(|length| LENGTHS.contains(length)).ok_or_else(|| {
                    let (least, most) = (LENGTHS.start(), LENGTHS.end());
                    RotationError::new(format!(
                        "{LENGTH} = {text:?} must be a number from {least} to {most}"
                    ))
                })?
            }
        };
        let mut password = Zeroizing::new(String::with_capacity(length));
        while password.len() < length {
            // 248 is the largest multiple of 62 below 256, so all characters are equally likely.
            let byte = usize::from(random.next_byte());
            if byte < 248 {
                password.push(char::from(LETTERS[byte % LETTERS.len()]));
            }
        }
        Ok(password)
    }

    fn rotate<'a>(
        &'a self,
        target: &'a RotationTarget,
    ) -> BoxFuture<'a, Result<(), RotationError>> {
        Box::pin(async move {
            let login_target = LoginTarget::new(target).await?;
            let mut refusal = String::new();
            // An earlier attempt may have been interrupted after it changed the password.
            let abandoned = target.abandoned.iter().map(|password| (password, false));
            for (password, is_next) in
                [(&target.current, false), (&target.next, true)].into_iter().chain(abandoned)
            {
                match login_target.log_in(password).await {
                    Ok(_) if is_next => return Ok(()),
                    Ok(login) => {
                        let change = PasswordChange {
                            target: login_target,
                            login,
                            role: target.siblings["username"].trim().replace('"', "\"\""),
                            current: password.clone(),
                            next: target.next.clone(),
                        };
                        // In a task of its own, so that it finishes even if this rotation is cancelled.
                        let applied = tokio::spawn(change.apply()).await;
                        return applied.map_err(|_| {
                            RotationError::new("the rotator panicked; see the log")
                        })?;
                    }
                    Err(LoginError::Credentials(error)) => refusal = error.to_string(),
                    Err(refused) => return Err(refused.into()),
                }
            }
            Err(RotationError::new(format!(
                "the database accepts neither the current password nor the next one: {refusal}; set \
                 the role's password in the database manually, and store the same password in this \
                 variable"
            )))
        })
    }
}

/// A change of a password, by the role itself.
struct PasswordChange {
    target: LoginTarget,
    login: Login,
    /// The role's name, escaped for double quotes.
    role: String,
    current: Zeroizing<String>,
    next: Zeroizing<String>,
}

impl PasswordChange {
    async fn apply(self) -> Result<(), RotationError> {
        let Self {
            target: way,
            login: Login { client, backend_pid: process, scram: salted },
            role,
            current,
            next,
        } = self;
        let served_by = begin(&client).await?;
        if salted.is_none() && process.is_some() && process != served_by {
            return Err(RotationError::new(
                "cannot verify that the connection pooler in front of the database would accept \
                 a new password: point the variable url at the database itself, or configure \
                 the pooler to query the database (auth_query in PgBouncer) and store the \
                 password as scram-sha-256",
            ));
        }
        set_password(&client, &role, &scram_sha_256(next.as_bytes()), "BEGIN").await?;
        // The new password is committed only if it works.
        let refused = match way.log_in(&next).await {
            Ok(_login) => return Ok(()),
            Err(LoginError::TooManyConnections(_)) => {
                // There may be room for one connection only.
                drop(client);
                return way.log_in(&next).await.map(drop).map_err(RotationError::from);
            }
            // Nobody can have logged in with the new password, so it is safe to restore the old
            // one.
            Err(LoginError::Credentials(error)) => error,
            // The next attempt will find that the new password works.
            Err(LoginError::Other(error)) => return Err(error),
        };
        let before = salted.map_or_else(
            || Zeroizing::new(scram_sha_256(current.as_bytes())),
            |salted| salted.verifier(&current),
        );
        match set_password(&client, &role, &before, "").await {
            Ok(()) => Err(RotationError::undone(format!(
                "the new password was set but then rejected, so the old one was restored: \
                 {refused}. A connection pooler has a copy of the old password: point the \
                 variable url at the database itself, or configure the pooler to query the \
                 database (auth_query in PgBouncer)"
            ))),
            Err(error) => Err(RotationError::new(format!(
                "the new password was set but then rejected ({refused}), and restoring the old \
                 one failed ({error}): set the role's password in the database manually to the \
                 value of this variable"
            ))),
        }
    }
}

/// Begins a transaction, so that a pooler keeps the server connection for it, and returns the id of
/// the server process.
async fn begin(client: &Client) -> Result<Option<i32>, RotationError> {
    let answer = client.simple_query("BEGIN; SELECT pg_backend_pid()").await;
    let answer = answer.map_err(|error| RotationError::new(describe_error(&error)))?;
    Ok(answer.iter().find_map(|message| {
        if let SimpleQueryMessage::Row(row) = message { row.get(0)?.parse().ok() } else { None }
    }))
}

/// Sets the password in the open transaction, commits it, and runs `then` in the same statement,
/// before a pooler can give the connection to others.
async fn set_password(
    client: &Client,
    role: &str,
    verifier: &str,
    then: &str,
) -> Result<(), RotationError> {
    // ALTER ROLE takes no parameters; the verifier contains no quotes.
    let statement =
        Zeroizing::new(format!("ALTER ROLE \"{role}\" WITH PASSWORD '{verifier}'; COMMIT; {then}"));
    client.batch_execute(&statement).await.map_err(|error| {
        let hint = match error.code() {
            Some(&SqlState::INSUFFICIENT_PRIVILEGE) => {
                "; on Amazon RDS with rds.restrict_password_commands, grant the role rds_password"
            }
            Some(&SqlState::INVALID_AUTHORIZATION_SPECIFICATION) => {
                "; if the extension credcheck is loaded, enable \
                 credcheck.encrypted_password_allowed"
            }
            _ => "",
        };
        RotationError::new(format!("{}{hint}", describe_error(&error)))
    })
}
