//! The account with which Conclave searches a directory, and its login.

use conclave_domain::model::records::Version;
use ldap3::{LdapError, LdapResult};
use zeroize::Zeroizing;

use crate::ldap::connection::{DirectoryError, LdapConnection, LdapServer};
use crate::lockout::{AccountKind, LoginGuard, Verdict};

/// `constraintViolation`, with which some directories report a lockout, and `invalidCredentials`.
const REJECTIONS: [u32; 2] = [19, 49];
/// Marks a rejection by Active Directory, which counts the failures at all its servers together.
const DOMAIN_REJECTION: &str = "AcceptSecurityContext";

/// The account for searches.
#[derive(Clone)]
pub struct SearchUser {
    /// Its bind DN.
    pub name: String,
    /// Its password.
    pub password: Zeroizing<String>,
    /// The version of the variable with the password. Changing back to a rejected password makes every node retry it.
    pub version: Option<Version>,
}

impl SearchUser {
    /// Each server has its own, because a replica that is being rebuilt rejects every password.
    pub(super) fn guard(&self, server: &LdapServer) -> LoginGuard {
        LoginGuard::new(AccountKind::Shared, &[&server.to_string(), &self.name])
    }

    /// Logs in; the outer error is that of the connection.
    pub(super) async fn bind(
        &self,
        guard: LoginGuard,
        mut session: LdapConnection,
    ) -> Result<Result<LdapConnection, DirectoryError>, LdapError> {
        let version = self.version.map_or(0, |version| version.0).to_be_bytes();
        let credential = [self.password.as_bytes(), version.as_slice()];
        let Self { name, password, .. } = self.clone();
        let login = Box::pin(async move {
            let result = session.ldap.simple_bind(&name, &password).await;
            (result, session)
        });
        Ok(match guard.attempt(&credential, login, |(result, _)| judge(result)).await {
            Ok((result, session)) => match result?.rc {
                0 => Ok(session),
                code => Err(DirectoryError::new(describe(code))),
            },
            Err(rejected) => Err(DirectoryError {
                reason: format!(
                    "{rejected}; to retry now, change the variable bind-password or run \
                     `conclave cluster config reload`"
                ),
                is_timeout: false,
                applies_to_all_servers: rejected.code == DOMAIN_REJECTION,
            }),
        })
    }
}

fn judge(result: &Result<LdapResult, LdapError>) -> Verdict {
    match result {
        Ok(LdapResult { rc: 0, .. }) => Verdict::Accepted,
        Ok(LdapResult { rc, text, .. }) if REJECTIONS.contains(rc) => {
            if text.contains(DOMAIN_REJECTION) {
                Verdict::rejected(DOMAIN_REJECTION, describe(*rc))
            } else {
                Verdict::rejected(rc, describe(*rc))
            }
        }
        _ => Verdict::Unknown,
    }
}

fn describe(code: u32) -> String {
    format!(
        "the search user cannot log in ({code}); check the bind DN and password, and that the \
         account is not locked"
    )
}
