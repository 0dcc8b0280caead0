//! What a Vault token or a console session was obtained with, and whether that still applies.

use std::fmt;

use conclave_domain::state::State;
use conclave_domain::types::digest::{hex, sha256, unhex};
use conclave_domain::types::id::{AccountName, Id, ResourceId, ResourceKind, RoleId};
use conclave_domain::types::time::Timestamp;

const KEY: &str = "key";
const PASSWORD: &str = "password";

/// The source of a login, which is the claim `via` of its token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LoginSource {
    /// An API key or a secret ID. Other claims tie the token to these.
    Key,
    /// A password that Conclave stores. The value is a digest of its hash, and is useless without the hash's salt.
    Password([u8; 16]),
    /// An authenticator.
    Authenticator {
        /// Its webservice.
        webservice: ResourceId,
        /// When that was created.
        created_at: Timestamp,
        /// See [`State::login_epoch`].
        epoch: i64,
    },
}

impl LoginSource {
    /// The role's current password.
    pub fn password(state: &State, role: &RoleId) -> Self {
        let hash = state.credential(role).and_then(|stored| stored.password_hash.as_deref());
        let mut digest = [0; 16];
        digest.copy_from_slice(&sha256(hash.unwrap_or_default().as_bytes())[..16]);
        Self::Password(digest)
    }

    /// A login of the role through the authenticator with this webservice; `None` if that does not exist.
    pub fn authenticator(state: &State, role: &RoleId, webservice: &ResourceId) -> Option<Self> {
        Some(Self::Authenticator {
            webservice: webservice.clone(),
            created_at: state.resource(webservice)?.created_at,
            epoch: state.login_epoch(role, webservice),
        })
    }

    /// Whether a login through an authenticator has been revoked since, even if it is allowed again.
    pub fn is_revoked(&self, state: &State, role: &RoleId) -> bool {
        let Self::Authenticator { webservice, created_at, epoch } = self else { return false };
        state.resource(webservice).is_none_or(|found| found.created_at != *created_at)
            || state.login_epoch(role, webservice) != *epoch
    }

    /// Parses the claim of a token of this account.
    pub(super) fn parse(account: &AccountName, claim: &str) -> Option<Self> {
        match claim.rsplit_once('@') {
            None => (claim == KEY).then_some(Self::Key),
            Some((PASSWORD, digest)) => unhex(digest).map(Self::Password),
            Some((name, numbers)) => {
                let (created_at, epoch) = numbers.split_once('.').unwrap_or((numbers, "0"));
                let (created_at, epoch) =
                    (Timestamp(created_at.parse().ok()?), epoch.parse().ok()?);
                let webservice = Id::new(account.clone(), ResourceKind::Webservice, name).ok()?;
                Some(Self::Authenticator { webservice, created_at, epoch })
            }
        }
    }
}

impl fmt::Display for LoginSource {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Key => formatter.write_str(KEY),
            Self::Password(digest) => write!(formatter, "{PASSWORD}@{}", hex(digest)),
            Self::Authenticator { webservice, created_at, epoch } => {
                write!(formatter, "{}@{}", webservice.identifier(), created_at.0)?;
                // Members below the feature level of epochs cannot parse one.
                if *epoch == 0 { Ok(()) } else { write!(formatter, ".{epoch}") }
            }
        }
    }
}
