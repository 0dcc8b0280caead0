//! What a Vault token was obtained with. The token can be extended only while that source exists.

use std::fmt;

use conclave_domain::digest::{hex, sha256, unhex};
use conclave_domain::id::{AccountName, Id, ResourceId, ResourceKind, RoleId};
use conclave_domain::state::State;
use conclave_domain::time::Timestamp;

const KEY: &str = "key";
const PASSWORD: &str = "password";

/// The source of a login, which is the claim `via` of its token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LoginSource {
    /// An API key or a secret ID. Other claims tie the token to these.
    Key,
    /// A password that Conclave stores. The value is a digest of its hash, and is useless without the hash's salt.
    Password([u8; 16]),
    /// The webservice of an authenticator, and when that was created.
    Authenticator(ResourceId, Timestamp),
}

impl LoginSource {
    /// The role's current password.
    pub fn password(state: &State, role: &RoleId) -> Self {
        let hash = state.credential(role).and_then(|stored| stored.password_hash.as_deref());
        let mut digest = [0; 16];
        digest.copy_from_slice(&sha256(hash.unwrap_or_default().as_bytes())[..16]);
        Self::Password(digest)
    }

    /// The authenticator with this webservice; `None` if that does not exist.
    pub fn authenticator(state: &State, webservice: &ResourceId) -> Option<Self> {
        Some(Self::Authenticator(webservice.clone(), state.resource(webservice)?.created_at))
    }

    /// Whether it has been neither deleted nor replaced since the login.
    pub fn is_current(&self, state: &State, role: &RoleId) -> bool {
        match self {
            Self::Key => true,
            Self::Password(_) => Self::password(state, role) == *self,
            Self::Authenticator(webservice, created_at) => {
                state.resource(webservice).is_some_and(|found| found.created_at == *created_at)
            }
        }
    }

    /// Parses the claim of a token of this account.
    pub(super) fn parse(account: &AccountName, claim: &str) -> Option<Self> {
        match claim.rsplit_once('@') {
            None => (claim == KEY).then_some(Self::Key),
            Some((PASSWORD, digest)) => unhex(digest).map(Self::Password),
            Some((name, created_at)) => {
                let webservice = Id::new(account.clone(), ResourceKind::Webservice, name).ok()?;
                Some(Self::Authenticator(webservice, Timestamp(created_at.parse().ok()?)))
            }
        }
    }
}

impl fmt::Display for LoginSource {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Key => formatter.write_str(KEY),
            Self::Password(digest) => write!(formatter, "{PASSWORD}@{}", hex(digest)),
            Self::Authenticator(webservice, created_at) => {
                write!(formatter, "{}@{}", webservice.identifier(), created_at.0)
            }
        }
    }
}
