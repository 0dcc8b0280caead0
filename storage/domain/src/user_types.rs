//! The commands for users who join and leave. They are stored as they are declared, so variants are only ever appended.

use serde::{Deserialize, Serialize};

use crate::id::RoleId;
use crate::records::{Digest, NewApiKey, Sealed};

/// A change of a user's credentials.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserCommand {
    /// The user.
    pub user: RoleId,
    /// What happens to it.
    pub action: UserAction,
}

/// What a [`UserCommand`] does.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum UserAction {
    /// Disables the user, or enables it again.
    SetDisabled(bool),
    /// Replaces the API key with one that nobody is shown. An invitation is valid only with that key.
    Invite(UndisclosedKey),
    /// Sets the first password, and replaces the key again, which ends the invitation.
    AcceptInvitation {
        /// The digest of the API key that the invitation belongs to.
        invited_with: [u8; 32],
        /// The next API key.
        key: UndisclosedKey,
        /// The PHC string of the password's hash.
        password_hash: String,
    },
}

/// A [`NewApiKey`] in its stored form.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UndisclosedKey {
    #[serde(with = "crate::sealed")]
    sealed: Sealed,
    digest: [u8; 32],
}

impl From<NewApiKey> for UndisclosedKey {
    fn from(key: NewApiKey) -> Self {
        Self { sealed: key.sealed, digest: key.digest.0 }
    }
}

impl From<&UndisclosedKey> for NewApiKey {
    fn from(key: &UndisclosedKey) -> Self {
        Self { sealed: key.sealed.clone(), digest: Digest(key.digest) }
    }
}
