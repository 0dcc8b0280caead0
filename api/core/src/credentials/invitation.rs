//! Invitations, with which new users set their first password. The cluster does not store them: each belongs to an API
//! key that nobody has seen, and accepting it replaces that key.

use std::time::Duration;

use conclave_domain::model::records::Credential;
use conclave_domain::types::id::RoleId;
use conclave_domain::types::time::Timestamp;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::signed::{credentials_digest, signed, verified};
use crate::ports::Cipher;

/// How long an invitation is valid.
pub const TTL: Duration = Duration::from_hours(72);
const PURPOSE: &str = "invitation";

/// What an invitation says.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Invitation {
    /// The invited user.
    pub role: RoleId,
    /// The incarnation of that user.
    pub incarnation: Option<Timestamp>,
    /// When it expires.
    pub expires_at: Timestamp,
    credentials: String,
}

impl Invitation {
    /// An invitation that is valid from now on, while the user has this credential.
    pub fn new(
        cipher: &Cipher,
        (role, incarnation): (RoleId, Option<Timestamp>),
        credential: &Credential,
        now: Timestamp,
    ) -> Self {
        let credentials = credentials_digest(cipher, credential);
        Self { role, incarnation, expires_at: now.after(TTL), credentials }
    }

    /// The text that the user receives.
    pub fn to_text(&self, cipher: &Cipher) -> Zeroizing<String> {
        Zeroizing::new(signed(cipher, PURPOSE, self))
    }

    /// `None` unless the cluster has written the text.
    pub fn parse(cipher: &Cipher, text: &str) -> Option<Self> {
        verified(cipher, PURPOSE, text)
    }

    /// Whether the user had this API key and password when it was created.
    pub fn is_based_on(&self, cipher: &Cipher, credential: &Credential) -> bool {
        credentials_digest(cipher, credential) == self.credentials
    }
}
