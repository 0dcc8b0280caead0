//! Derives the passwords of one rotation.
//!
//! A variable's version has a fixed list of passwords, and every attempt logs in with each of them if necessary. So it
//! finds whichever one an earlier attempt has set. Release 0.1.0 knows only the alphanumeric password, which is
//! therefore the only one that is set until the feature level rules out a leader of that release.
//!
//! That password comes first at every level, so applications get symbols only if the server requires them.

use std::time::Duration;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use conclave_databases::Passwords;
use conclave_domain::model::feature_level::PARTNERS;
use conclave_domain::model::records::{Fingerprint, Version};
use conclave_domain::rules::lease::Engine;
use conclave_domain::types::digest::sha256;
use conclave_domain::types::id::ResourceId;
use conclave_domain::types::time::Timestamp;
use conclave_storage::seal::{Cipher, RotationBytes, password_with_symbols};
use zeroize::Zeroizing;

/// A policy with a dictionary rejects a few random passwords. Lowering this number would lose those that are in use.
const PASSWORDS_WITH_SYMBOLS: u8 = 3;
/// An overtaken rotation has ended long before this. Whoever still holds its lock has seen the key in the database.
const OVERTAKEN_LOCK_AGE_MAX: Duration = Duration::from_mins(10);
const LETTERS: &[u8; 62] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";

/// Everything besides the root key that determines the passwords that can replace a version.
pub(super) struct Derivation<'a> {
    pub(super) engine: Engine,
    pub(super) length: usize,
    pub(super) variable: &'a ResourceId,
    pub(super) seed: Seed,
}

/// The version of a variable that a rotation replaces.
#[derive(Clone, Copy)]
pub(super) struct Seed {
    pub(super) version: Version,
    pub(super) created_at: Timestamp,
    pub(super) fingerprint: Fingerprint,
}

impl Seed {
    /// The fingerprint is keyed, and unlike the passwords it outlasts a rotation of the root key.
    fn lock(&self) -> i64 {
        i64::from_be_bytes(sha256(&self.bytes(&[])).first_chunk().copied().unwrap_or_default())
    }

    fn bytes(&self, suffix: &[u8]) -> Vec<u8> {
        [self.created_at.0.to_be_bytes().as_slice(), &self.fingerprint.0, suffix].concat()
    }
}

impl Derivation<'_> {
    /// `earlier` has the versions that were replaced last, newest first, and `active` is the password that clients read.
    pub(super) fn passwords(
        &self,
        level: u32,
        (cipher, retired): (&Cipher, &[Cipher]),
        earlier: &[Seed],
        active: &str,
        now: Timestamp,
    ) -> Passwords {
        let mut next = vec![self.alphanumeric(cipher)];
        // A backup from a lower level may be restored after a password with symbols was set.
        let mut kept = self.with_symbols(cipher);
        if level >= PARTNERS {
            next.append(&mut kept);
        }
        let mut abandoned: Vec<_> = retired.iter().flat_map(|cipher| self.all(cipher)).collect();
        let mut earlier_locks = Vec::new();
        // A value that was set by hand can overtake a rotation, whose statement then arrives after it.
        for &seed in earlier {
            let overtaken = Derivation { seed, ..*self };
            let ciphers = std::iter::once(cipher).chain(retired);
            let passwords: Vec<_> = ciphers.flat_map(|cipher| overtaken.all(cipher)).collect();
            let is_active = |one: &Zeroizing<String>| {
                verify_slices_are_equal(one.as_bytes(), active.as_bytes()).is_ok()
            };
            if passwords.iter().any(is_active) {
                break;
            }
            abandoned.extend(passwords);
            if now <= self.seed.created_at.after(OVERTAKEN_LOCK_AGE_MAX) {
                earlier_locks.push(seed.lock());
            }
        }
        Passwords { next, kept, abandoned, lock: self.seed.lock(), earlier_locks }
    }

    fn all(&self, cipher: &Cipher) -> Vec<Zeroizing<String>> {
        [vec![self.alphanumeric(cipher)], self.with_symbols(cipher)].concat()
    }

    fn alphanumeric(&self, cipher: &Cipher) -> Zeroizing<String> {
        let mut random = self.bytes(cipher, &[]);
        let mut password = Zeroizing::new(String::with_capacity(self.length));
        while password.len() < self.length {
            // 248 is the largest multiple of 62 below 256, so all characters are equally likely.
            let byte = usize::from(random.next_byte());
            if byte < 248 {
                password.push(char::from(LETTERS[byte % LETTERS.len()]));
            }
        }
        password
    }

    fn with_symbols(&self, cipher: &Cipher) -> Vec<Zeroizing<String>> {
        let count = match self.engine {
            // The server receives only a verifier, so its policy cannot require symbols.
            Engine::PostgreSql => 0,
            Engine::MySql => PASSWORDS_WITH_SYMBOLS,
        };
        let derive = |number: u8| {
            // Each has its own bytes, so a rejected password reveals nothing about another.
            let suffix = [(self.length as u64).to_be_bytes().as_slice(), &[number]].concat();
            let mut random = self.bytes(cipher, &suffix);
            password_with_symbols(self.length, || random.next_byte())
        };
        (0..count).map(derive).collect()
    }

    fn bytes<'c>(&self, cipher: &'c Cipher, suffix: &[u8]) -> RotationBytes<'c> {
        cipher.rotation_bytes(self.variable, self.seed.version, &self.seed.bytes(suffix))
    }
}

#[cfg(test)]
mod tests {
    use conclave_storage::seal::{Keyring, RootKey, Secret};

    use super::*;

    /// What release 0.1.0 derives.
    const ALPHANUMERIC: [&str; 1] = ["SK44AdhfaCMOjFBF5TiE"];
    const WITH_SYMBOLS: [&str; 3] =
        ["0Se_O8DDCF7X_EyvqDvW", "9--XlY9fqfKRBxfiE2kF", "sfi347WgJ7Xu__14NNzW"];

    const SEED: Seed =
        Seed { version: Version(3), created_at: Timestamp(5), fingerprint: Fingerprint([9; 16]) };

    fn cipher(byte: u8) -> Cipher {
        let root = RootKey::from_secret(&Secret::new(vec![byte; 32])).unwrap();
        Cipher::new(&root, &Keyring::generate().unwrap())
    }

    fn derive(engine: Engine, level: u32, key: u8, retired: &[u8]) -> Passwords {
        let variable: ResourceId = "demo:variable:db/password".parse().unwrap();
        let derivation = Derivation { engine, length: 20, variable: &variable, seed: SEED };
        let retired: Vec<_> = retired.iter().copied().map(cipher).collect();
        derivation.passwords(level, (&cipher(key), &retired), &[], "", SEED.created_at)
    }

    fn texts(passwords: &[Zeroizing<String>]) -> Vec<&str> {
        passwords.iter().map(|password| password.as_str()).collect()
    }

    #[test]
    fn mysql_falls_back_to_symbols_only_once_every_leader_can_derive_them() {
        let [below, at] =
            [PARTNERS - 1, PARTNERS].map(|level| derive(Engine::MySql, level, 7, &[]));
        assert_eq!(texts(&below.next), ALPHANUMERIC);
        assert_eq!(texts(&below.kept), WITH_SYMBOLS);
        assert_eq!(texts(&at.next), [ALPHANUMERIC.as_slice(), &WITH_SYMBOLS].concat());
        assert!(at.kept.is_empty());
    }

    #[test]
    fn postgresql_keeps_its_alphanumeric_password() {
        for level in [PARTNERS - 1, PARTNERS] {
            let passwords = derive(Engine::PostgreSql, level, 7, &[]);
            assert_eq!(texts(&passwords.next), ALPHANUMERIC);
            assert!(passwords.kept.is_empty());
        }
    }

    #[test]
    fn earlier_rotation_is_awaited_and_abandoned_only_if_it_was_overtaken() {
        let variable: ResourceId = "demo:variable:db/password".parse().unwrap();
        let seed = Seed { version: Version(4), created_at: Timestamp(6), ..SEED };
        let later =
            Derivation { engine: Engine::PostgreSql, length: 20, variable: &variable, seed };
        let [overtaken, completed] = ["set by hand", ALPHANUMERIC[0]].map(|active| {
            later.passwords(PARTNERS, (&cipher(7), &[]), &[SEED], active, seed.created_at)
        });
        assert_eq!(texts(&overtaken.abandoned), ALPHANUMERIC);
        assert_eq!(overtaken.earlier_locks, [derive(Engine::PostgreSql, PARTNERS, 7, &[]).lock]);
        assert!(completed.abandoned.is_empty() && completed.earlier_locks.is_empty());
        let now = seed.created_at.after(OVERTAKEN_LOCK_AGE_MAX * 2);
        let old = later.passwords(PARTNERS, (&cipher(7), &[]), &[SEED], "set by hand", now);
        assert!(old.earlier_locks.is_empty() && texts(&old.abandoned) == ALPHANUMERIC);
    }

    #[test]
    fn every_password_of_a_retired_root_key_is_abandoned() {
        let passwords = derive(Engine::MySql, PARTNERS, 8, &[7]);
        let earlier = [ALPHANUMERIC.as_slice(), &WITH_SYMBOLS].concat();
        assert_eq!(texts(&passwords.abandoned), earlier);
        assert_eq!(passwords.lock, derive(Engine::MySql, PARTNERS, 7, &[]).lock);
        assert!(texts(&passwords.next).iter().all(|next| !earlier.contains(next)));
    }
}
