//! Splits a recovery key into shares with Shamir's scheme, combines them, and encrypts other keys to it.
//!
//! The state holds the public key, to which members encrypt without the shares. The shares protect each member's master
//! key, but only a backup's own keys. A backup does not contain the master key, so a replaced set of shares and an old
//! backup open no later backup. Because anyone can encrypt to a public key, a backup's envelope also depends on a key
//! that only the state and the shares have.

use std::convert::Infallible;

use aws_lc_rs::hmac;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::model::recovery_set::{RecoverySet, SHARES_MAX, THRESHOLD_MIN};
use conclave_domain::types::digest::{hex, unhex_vec};
use conclave_storage::seal::Secret;
use rand_core::{TryCryptoRng, TryRng};
use serde::{Deserialize, Serialize};
use vsss_rs::Gf256;
use zeroize::Zeroizing;

use super::share::{Share, ShareError, digest};
use crate::hpke;

/// Generates a key pair, and returns its set and shares. The private key is not kept.
///
/// # Errors
/// When the numbers are not within their limits.
pub fn create_shares(count: u8, threshold: u8) -> Result<(RecoverySet, Vec<Share>), Failure> {
    const FAILED: &str = "cannot generate the recovery key";
    if !(THRESHOLD_MIN..=SHARES_MAX).contains(&count) {
        let text = format!("--shares must be from {THRESHOLD_MIN} to {SHARES_MAX}, got {count}");
        return Err(Failure::new(Exit::Usage, text));
    }
    if !(THRESHOLD_MIN..=count).contains(&threshold) {
        let text = format!(
            "--threshold must be from {THRESHOLD_MIN} to the number of shares ({count}), got {threshold}"
        );
        return Err(Failure::new(Exit::Usage, text));
    }
    let (public_key, private) = hpke::generate().context(Exit::Fault, FAILED)?;
    let mut random = SystemRandom { has_failed: false };
    let parts =
        Gf256::split_bytes(threshold.into(), count.into(), private.expose_secret(), &mut random);
    let parts = parts.map(Zeroizing::new).ok().filter(|_| !random.has_failed);
    let split = parts.and_then(|parts| {
        let values = parts.iter().zip(1..).map(|(part, number)| {
            Some((number, Zeroizing::new(part.strip_prefix(&[number])?.try_into().ok()?)))
        });
        let values: Vec<_> = values.collect::<Option<_>>()?;
        let digests = values.iter().map(|(number, value)| digest(*number, value)).collect();
        let set = RecoverySet { public_key: public_key.try_into().ok()?, threshold, digests };
        let share = |(number, value)| Share { set_id: set.id(), threshold, number, value };
        let shares = values.into_iter().map(share).collect();
        Some((set, shares))
    });
    split.ok_or_else(|| Failure::new(Exit::Fault, FAILED))
}

/// The library needs a source that cannot fail, so a failure is noted, and the result is discarded.
struct SystemRandom {
    has_failed: bool,
}

impl TryRng for SystemRandom {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        rand_core::utils::next_word_via_fill(self)
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        rand_core::utils::next_word_via_fill(self)
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Infallible> {
        self.has_failed |= aws_lc_rs::rand::fill(bytes).is_err();
        Ok(())
    }
}

impl TryCryptoRng for SystemRandom {}

/// The genuine shares of one set that have been entered so far.
pub struct ShareCollection {
    set: RecoverySet,
    shares: Vec<Share>,
}

impl ShareCollection {
    /// An empty collection.
    pub fn new(set: RecoverySet) -> Self {
        // At its full size, so that no share is left behind by growth.
        let shares = Vec::with_capacity(set.digests.len());
        Self { set, shares }
    }

    /// Adds a share and returns its number.
    ///
    /// # Errors
    /// [`ShareError`]; the other shares are kept.
    pub fn add(&mut self, text: &str) -> Result<u8, ShareError> {
        let share = Share::parse(text)?;
        share.check(&self.set)?;
        let number = share.number;
        if self.numbers().contains(&number) {
            return Err(ShareError::Repeated(number));
        }
        self.shares.push(share);
        Ok(number)
    }

    /// The shares, in the order in which they were added.
    pub fn shares(&self) -> &[Share] {
        &self.shares
    }

    /// Their numbers.
    pub fn numbers(&self) -> Vec<u8> {
        self.shares.iter().map(Share::number).collect()
    }

    /// How many more are needed.
    pub fn missing(&self) -> usize {
        usize::from(self.set.threshold).saturating_sub(self.shares.len())
    }

    /// Combines the shares.
    ///
    /// # Errors
    /// When there are too few.
    pub fn key(&self) -> Result<RecoveryKey, Failure> {
        if self.missing() > 0 {
            let text = format!(
                "{} shares of the set {} are required, but the number of valid ones is {}; provide \
                 more with --share",
                self.set.threshold,
                self.set.id(),
                self.shares.len()
            );
            return Err(Failure::new(Exit::Refused, text));
        }
        let parts = self.shares.iter().map(|share| [&[share.number][..], &*share.value].concat());
        let private =
            Gf256::combine_bytes(&*Zeroizing::new(parts.collect::<Vec<_>>())).map_err(|error| {
                Failure::new(Exit::Fault, format!("cannot combine the shares: {error}"))
            })?;
        Ok(RecoveryKey { set: self.set.clone(), private: Secret::new(private) })
    }
}

/// The private key of a set.
pub struct RecoveryKey {
    pub(super) set: RecoverySet,
    private: Secret,
}

impl RecoveryKey {
    /// See [`conclave_domain::model::recovery_set::RecoveryRecord::authentication_key`].
    pub fn authentication_key(&self) -> [u8; 32] {
        let key = hmac::Key::new(hmac::HMAC_SHA256, self.private.expose_secret());
        let tag = hmac::sign(&key, b"conclave authentication of backups v1");
        std::array::from_fn(|index| tag.as_ref()[index])
    }

    /// Checks that it opens what is encrypted to its set.
    ///
    /// # Errors
    /// When it does not.
    pub fn test(&self) -> Result<(), Failure> {
        let envelope = Envelope::seal(&self.set, Contents::MasterKey, &Secret::new(vec![0]))?;
        envelope.open(Contents::MasterKey, self).map(drop)
    }
}

/// What an [`Envelope`] contains.
#[derive(Clone, Copy)]
pub(crate) enum Contents {
    MasterKey,
    /// A backup has its own keys instead, so that its shares lead to no other backup. Only someone who has the set's
    /// authentication key can create such an envelope.
    BackupKeys([u8; 32]),
}

impl Contents {
    fn purpose(self) -> Vec<u8> {
        match self {
            Self::MasterKey => b"conclave recovery envelope of a master key v1".to_vec(),
            Self::BackupKeys(key) => {
                [&b"conclave recovery envelope of a backup v1"[..], &key].concat()
            }
        }
    }
}

/// A key that is encrypted to a set of shares, with all that is needed to check these. Both fields are hexadecimal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Envelope {
    set: String,
    sealed: String,
}

impl Envelope {
    pub(super) fn seal(
        set: &RecoverySet,
        contents: Contents,
        key: &Secret,
    ) -> Result<Self, Failure> {
        let sealed = hpke::seal((&contents.purpose(), &set.public_key), key, &set.public_key)
            .context(Exit::Fault, "cannot encrypt a key for the recovery shares")?;
        Ok(Self { set: set.to_hex(), sealed: hex(&sealed) })
    }

    /// `None` if it is damaged.
    pub(super) fn set(&self) -> Option<RecoverySet> {
        RecoverySet::from_hex(&self.set)
    }

    pub(super) fn open(&self, contents: Contents, key: &RecoveryKey) -> Result<Secret, Failure> {
        let purpose = contents.purpose();
        let binding = (&purpose[..], &key.set.public_key[..]);
        let sealed = unhex_vec(&self.sealed).unwrap_or_default();
        hpke::open(binding, &sealed, key.private.expose_secret()).ok_or_else(|| {
            let text = format!(
                "the shares of the set {} are valid, but the key that was encrypted for them is damaged or forged",
                key.set.id()
            );
            Failure::new(Exit::Failed, text)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(count: u8, threshold: u8) -> (RecoverySet, Vec<String>) {
        let (set, shares) = create_shares(count, threshold).unwrap();
        (set, shares.iter().map(|share| share.to_text().to_string()).collect())
    }

    #[test]
    fn any_three_of_five_shares_open_an_envelope_and_no_two_do() {
        let (set, texts) = texts(5, 3);
        let envelope =
            Envelope::seal(&set, Contents::MasterKey, &Secret::new(vec![7; 32])).unwrap();
        for chosen in 0..32_u8 {
            let mut collection = ShareCollection::new(set.clone());
            for index in (0..5).filter(|index| chosen & (1 << index) != 0) {
                collection.add(&texts[index]).unwrap();
            }
            let Ok(key) = collection.key() else {
                assert!(chosen.count_ones() < 3);
                // Nor does a holder of two get anywhere by lowering the threshold.
                collection.set.threshold = 2;
                assert!(collection.key().and_then(|key| key.test()).is_err());
                continue;
            };
            assert!(envelope.open(Contents::MasterKey, &key).unwrap().matches(&[7; 32]));
        }
    }

    #[test]
    fn envelope_of_a_backup_cannot_be_created_from_the_public_set_alone() {
        let (set, texts) = texts(2, 2);
        let mut collection = ShareCollection::new(set.clone());
        for text in &texts {
            collection.add(text).unwrap();
        }
        let key = collection.key().unwrap();
        let genuine = Contents::BackupKeys(key.authentication_key());
        let opens = |contents| {
            let envelope = Envelope::seal(&set, contents, &Secret::new(vec![7])).unwrap();
            envelope.open(genuine, &key).is_ok()
        };
        assert_eq!(
            [genuine, Contents::BackupKeys([0; 32]), Contents::MasterKey].map(opens),
            [true, false, false]
        );
    }

    #[test]
    fn wrong_share_is_identified_and_the_others_still_count() {
        let ((set, texts), (other, foreign)) = (texts(3, 2), texts(3, 2));
        let mut collection = ShareCollection::new(set.clone());
        assert_eq!(collection.add(&format!(" {}\r", texts[0].to_uppercase())), Ok(1));
        let mut altered = Share::parse(&texts[1]).unwrap();
        altered.value[0] ^= 1;
        for (text, error) in [
            (texts[0].as_str(), ShareError::Repeated(1)),
            (
                &foreign[1],
                ShareError::OtherSet { number: 2, found: other.id(), expected: set.id() },
            ),
            (&altered.to_text(), ShareError::Altered(2)),
            (&texts[1][..60], ShareError::Mistyped),
            (&texts[1].replace("share-1", "share-2"), ShareError::Version),
            ("", ShareError::NotAShare),
        ] {
            assert_eq!(collection.add(text), Err(error));
        }
        assert_eq!((collection.add(&texts[2]), collection.missing()), (Ok(3), 0));
        collection.key().unwrap().test().unwrap();
    }

    #[test]
    fn every_wrong_character_is_detected() {
        let text = texts(2, 2).1.remove(0);
        for (position, right) in text.char_indices() {
            for wrong in "0123456789abcdef-é".chars().filter(|wrong| *wrong != right) {
                let mistyped = format!("{}{wrong}{}", &text[..position], &text[position + 1..]);
                assert!(Share::parse(&mistyped).is_err(), "{position}");
            }
        }
    }

    #[test]
    fn numbers_beyond_the_limits_are_refused() {
        for (count, threshold) in [(1, 1), (5, 1), (5, 6), (SHARES_MAX + 1, 2)] {
            assert_eq!(
                create_shares(count, threshold).err().map(|one| one.exit),
                Some(Exit::Usage)
            );
        }
        let (set, _) = create_shares(SHARES_MAX, SHARES_MAX).unwrap();
        assert_eq!(RecoverySet::from_hex(&set.to_hex()), Some(set));
    }
}
