//! One recovery share, and its text.
//!
//! ```text
//! conclave-share-1-SET-THRESHOLD-NUMBER-VALUE-CHECKSUM
//! ```
//! The checksum tells a typing error from a share of another set. Only the digest in the set proves that a share is
//! genuine.

use aws_lc_rs::constant_time::verify_slices_are_equal;
use conclave_domain::model::recovery_set::RecoverySet;
use conclave_domain::types::digest::{hex, sha256, unhex};
use zeroize::Zeroizing;

use crate::hpke::KEY_BYTES;

const PREFIX: &str = "conclave-share-";
const VERSION: &str = "1";
const DIGEST_LABEL: &[u8] = b"conclave recovery share v1";

/// A share of the private key of a [`RecoverySet`].
pub struct Share {
    pub(super) set_id: String,
    pub(super) threshold: u8,
    pub(super) number: u8,
    pub(super) value: Zeroizing<[u8; KEY_BYTES]>,
}

/// Why a share is rejected. No message contains its value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ShareError {
    /// It does not start like a share.
    #[error("this is not a recovery share; a share is one line that starts with {PREFIX}")]
    NotAShare,
    /// It has another version.
    #[error(
        "this version does not support the format of this share; check it for a typing error, or use a newer version of conclave"
    )]
    Version,
    /// Its checksum does not match.
    #[error("the share is incomplete or contains a typing error; enter it again")]
    Mistyped,
    /// It belongs to another set.
    #[error(
        "share {number} belongs to the set {found}, but a share of the set {expected} is required"
    )]
    OtherSet {
        /// Its number.
        number: u8,
        /// The ID of its set.
        found: String,
        /// The ID of the required set.
        expected: String,
    },
    /// Its digest does not match.
    #[error("share {0} has been altered; use the original, or another share")]
    Altered(u8),
    /// It has already been accepted.
    #[error("share {0} has already been entered; enter a different share")]
    Repeated(u8),
}

impl Share {
    /// Ignores case and white space, because a share may have been printed on paper.
    ///
    /// # Errors
    /// [`ShareError`].
    pub fn parse(text: &str) -> Result<Self, ShareError> {
        let mut plain = Zeroizing::new(String::with_capacity(text.len()));
        plain.extend(text.chars().filter(|c| !c.is_whitespace()).map(|c| c.to_ascii_lowercase()));
        let fields = plain.strip_prefix(PREFIX).ok_or(ShareError::NotAShare)?;
        let fields: Vec<&str> = fields.split('-').collect();
        if fields[0] != VERSION {
            return Err(ShareError::Version);
        }
        let parse = || {
            let [_, set_id, threshold, number, value, _] = fields[..] else { return None };
            let share = Self {
                set_id: hex(&unhex::<8>(set_id)?),
                threshold: threshold.parse().ok()?,
                number: number.parse().ok()?,
                value: Zeroizing::new(unhex(value)?),
            };
            verify_slices_are_equal(share.to_text().as_bytes(), plain.as_bytes()).ok()?;
            Some(share)
        };
        parse().ok_or(ShareError::Mistyped)
    }

    /// The line that its holder keeps.
    pub fn to_text(&self) -> Zeroizing<String> {
        let Self { set_id, threshold, number, value } = self;
        let head = format!("{PREFIX}{VERSION}-{set_id}-{threshold}-{number}-");
        let body = Zeroizing::new([head.as_str(), &Zeroizing::new(hex(&**value))].concat());
        Zeroizing::new([body.as_str(), "-", &hex(&sha256(body.as_bytes())[..4])].concat())
    }

    /// Its number, from 1.
    pub const fn number(&self) -> u8 {
        self.number
    }

    /// Checks that it is one of the shares of a set.
    ///
    /// # Errors
    /// [`ShareError`].
    pub fn check(&self, set: &RecoverySet) -> Result<(), ShareError> {
        let (number, expected) = (self.number, set.id());
        if self.set_id != expected {
            return Err(ShareError::OtherSet { number, found: self.set_id.clone(), expected });
        }
        let known = usize::from(number).checked_sub(1).and_then(|index| set.digests.get(index));
        let is_genuine = self.threshold == set.threshold
            && known.is_some_and(|known| {
                verify_slices_are_equal(known, &digest(number, &self.value)).is_ok()
            });
        if is_genuine { Ok(()) } else { Err(ShareError::Altered(number)) }
    }
}

pub(super) fn digest(number: u8, value: &[u8; KEY_BYTES]) -> [u8; 16] {
    let digest = sha256(&Zeroizing::new([DIGEST_LABEL, &[number], value].concat()));
    std::array::from_fn(|index| digest[index])
}
