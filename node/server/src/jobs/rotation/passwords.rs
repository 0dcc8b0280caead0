//! Derives the passwords of one rotation.
//!
//! A variable's version has a fixed list of passwords, and every attempt logs in with each of them if necessary. So it
//! finds whichever one an earlier attempt has set. Release 0.1.0 knows only the alphanumeric password, which is
//! therefore the only one that is set until the feature level rules out a leader of that release.
//!
//! That password comes first at every level, so applications get symbols only if the server requires them.

use conclave_databases::Passwords;
use conclave_domain::digest::sha256;
use conclave_domain::feature_level::PARTNERS;
use conclave_domain::id::ResourceId;
use conclave_domain::lease::Engine;
use conclave_domain::records::{Fingerprint, Version};
use conclave_domain::time::Timestamp;
use conclave_storage::seal::{Cipher, RotationBytes, password_with_symbols};
use zeroize::Zeroizing;

/// A policy with a dictionary rejects a few random passwords. Lowering this number would lose those that are in use.
const PASSWORDS_WITH_SYMBOLS: u8 = 3;
const LETTERS: &[u8; 62] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";

/// Everything besides the root key that determines the passwords that can replace a version.
pub(super) struct Derivation<'a> {
    pub(super) engine: Engine,
    pub(super) length: usize,
    pub(super) variable: &'a ResourceId,
    pub(super) version: Version,
    pub(super) created_at: Timestamp,
    pub(super) fingerprint: Fingerprint,
}

impl Derivation<'_> {
    pub(super) fn passwords(
        &self,
        level: u32,
        cipher: &Cipher,
        retired: impl Iterator<Item = Cipher>,
    ) -> Passwords {
        let mut next = vec![self.alphanumeric(cipher)];
        // A backup from a lower level may be restored after a password with symbols was set.
        let mut kept = self.with_symbols(cipher);
        if level >= PARTNERS {
            next.append(&mut kept);
        }
        let mut abandoned = Vec::new();
        for cipher in retired {
            abandoned.push(self.alphanumeric(&cipher));
            abandoned.extend(self.with_symbols(&cipher));
        }
        // The fingerprint is keyed, and unlike the passwords it outlasts a rotation of the root key.
        let digest =
            sha256(&[self.created_at.0.to_be_bytes().as_slice(), &self.fingerprint.0].concat());
        let lock = i64::from_be_bytes(digest.first_chunk().copied().unwrap_or_default());
        Passwords { next, kept, abandoned, lock }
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
        let seed =
            [self.created_at.0.to_be_bytes().as_slice(), &self.fingerprint.0, suffix].concat();
        cipher.rotation_bytes(self.variable, self.version, &seed)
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

    fn cipher(byte: u8) -> Cipher {
        let root = RootKey::from_secret(&Secret::new(vec![byte; 32])).unwrap();
        Cipher::new(&root, &Keyring::generate().unwrap())
    }

    fn derive(engine: Engine, level: u32, key: u8, retired: &[u8]) -> Passwords {
        let variable: ResourceId = "demo:variable:db/password".parse().unwrap();
        let derivation = Derivation {
            engine,
            length: 20,
            variable: &variable,
            version: Version(3),
            created_at: Timestamp(5),
            fingerprint: Fingerprint([9; 16]),
        };
        derivation.passwords(level, &cipher(key), retired.iter().copied().map(cipher))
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
    fn every_password_of_a_retired_root_key_is_abandoned() {
        let passwords = derive(Engine::MySql, PARTNERS, 8, &[7]);
        let earlier = [ALPHANUMERIC.as_slice(), &WITH_SYMBOLS].concat();
        assert_eq!(texts(&passwords.abandoned), earlier);
        assert_eq!(passwords.lock, derive(Engine::MySql, PARTNERS, 7, &[]).lock);
        assert!(texts(&passwords.next).iter().all(|next| !earlier.contains(next)));
    }
}
