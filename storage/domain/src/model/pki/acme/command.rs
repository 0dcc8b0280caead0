//! The commands and events of ACME.

use serde::{Deserialize, Serialize};

use super::records::{AcmeAccount, AcmeAuthorization, AcmeBinding, AcmeId, AcmeOrder, SpentId};
use crate::model::pki::issuance::KeyDigest;
use crate::types::id::AccountName;
use crate::types::sealed::Sealed;
use crate::types::time::Timestamp;

/// The thing that exists already when a nonce is used again.
pub const NONCE: &str = "nonce";
/// The thing that exists already when a certificate was replaced before.
pub const REPLACEMENT: &str = "replacement";
/// As [`NONCE`], when an order has its certificate already.
pub const COMPLETED: &str = "certificate of an order";
/// The thing that exists already when a key belongs to another account.
pub const ACCOUNT_KEY: &str = "account key";

/// A nonce, which one command uses up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Nonce {
    /// The nonce.
    pub value: [u8; 16],
    /// When it ends.
    pub expires_at: Timestamp,
}

impl Nonce {
    /// The last four bytes of a nonce are its expiry, in seconds. This also distinguishes a used nonce from a revoked
    /// token, which is stored in the same way.
    pub fn new(value: [u8; 16]) -> Self {
        let seconds = u32::from_be_bytes([value[12], value[13], value[14], value[15]]);
        Self { value, expires_at: Timestamp(i64::from(seconds) * 1000) }
    }
}

/// A new public key of an account.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccountKey {
    /// As in [`AcmeAccount`].
    pub jwk: String,
    /// As in [`AcmeAccount`].
    pub thumbprint: [u8; 32],
    /// As in [`AcmeAccount`].
    pub key: KeyDigest,
}

/// A replicated command of ACME.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AcmeCommand {
    /// Lets accounts register for a host.
    AddBinding {
        /// Its id.
        id: AcmeId,
        /// The binding.
        binding: AcmeBinding,
    },
    /// Removes a binding; registered accounts stay.
    RemoveBinding {
        /// Its id.
        id: AcmeId,
    },
    /// Registers an account.
    Register {
        /// Its id.
        id: AcmeId,
        /// The binding that it came with.
        binding: String,
        /// The account.
        account: AcmeAccount,
        /// The request's nonce.
        nonce: Nonce,
    },
    /// Changes or deactivates an account.
    ChangeAccount {
        /// Its id.
        id: AcmeId,
        /// The new contacts, if they change.
        contacts: Option<Vec<String>>,
        /// Whether it is deactivated.
        deactivate: bool,
        /// The request's nonce.
        nonce: Nonce,
    },
    /// Replaces the key of an account.
    ChangeKey {
        /// Its id.
        id: AcmeId,
        /// The new key.
        key: AccountKey,
        /// The request's nonce.
        nonce: Nonce,
    },
    /// Makes an order.
    Order {
        /// Its id.
        id: AcmeId,
        /// The order.
        order: AcmeOrder,
        /// The request's nonce.
        nonce: Nonce,
    },
    /// Changes the right to a name of an order.
    Authorize {
        /// The order.
        id: AcmeId,
        /// The place of the name in it.
        place: u16,
        /// The new state.
        authorization: AcmeAuthorization,
        /// The request's nonce.
        nonce: Nonce,
    },
    /// Makes a token invalid before its end.
    SpendToken {
        /// A digest of it.
        id: SpentId,
        /// When it ends.
        expires_at: Timestamp,
    },
    /// Removes what has ended.
    Sweep {
        /// The account.
        account: AccountName,
    },
    /// As [`Self::AddBinding`], for a host that acts for itself, unless its API key has been replaced meanwhile.
    AddOwnBinding {
        /// Its id.
        id: AcmeId,
        /// The binding.
        binding: AcmeBinding,
        /// The SHA-256 of the API key that the host had when its request was verified.
        api_key_digest: [u8; 32],
    },
    /// Deactivates an account without its key.
    DeactivateAccount {
        /// Its id.
        id: AcmeId,
    },
}

/// A change of ACME.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the fields are those of the commands")]
pub enum AcmeEvent {
    /// A binding was set.
    BindingSet { id: AcmeId, binding: AcmeBinding },
    /// An account was registered or changed.
    AccountSet { id: AcmeId, account: AcmeAccount },
    /// An order was made or changed.
    OrderSet { id: AcmeId, order: AcmeOrder },
    /// A nonce was used, or a token or session was revoked; see [`Nonce::new`].
    Spent { id: SpentId, expires_at: Timestamp },
    /// What had ended was removed.
    Swept { bindings: Vec<AcmeId>, orders: Vec<AcmeId>, spent: Vec<SpentId> },
}

impl AcmeEvent {
    /// The event without ciphertext.
    pub(crate) fn without_ciphertext(&mut self) {
        if let Self::BindingSet { binding, .. } = self {
            binding.key = Sealed(Vec::new());
        }
    }
}
