//! The commands for users who join and leave. They are stored as they are declared, so variants are only ever appended.

use serde::{Deserialize, Serialize};

use crate::model::factor::{Factor, FactorId};
use crate::model::records::{Digest, NewApiKey, Sealed};
use crate::types::id::RoleId;

/// A change of a user's credentials.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserCommand {
    /// The user, or for [`UserAction::SetDisabled`] also a host.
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
    /// As [`Self::Invite`], and also removes the password.
    ResetPassword(UndisclosedKey),
    /// Adds a second factor, which the user has just used.
    Enroll {
        /// The new factor.
        factor: Factor,
        /// The `login_digest` of the user in the state that has verified the login.
        logged_in_with: [u8; 32],
        /// Whether they have also presented one of their existing factors.
        has_second_factor: bool,
        /// Replaces the API key if this is the first factor, so that a copy of the old key never works again.
        key: UndisclosedKey,
    },
    /// Removes one of the actor's own factors, or all factors of another user.
    RemoveFactor(Option<FactorId>),
    /// Reports a code that has followed the correct password.
    UseCode {
        /// The authenticator app.
        factor: FactorId,
        /// The time step whose code it is; `None` if it is wrong.
        step: Option<i64>,
    },
}

/// A [`NewApiKey`] in its stored form.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UndisclosedKey {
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
