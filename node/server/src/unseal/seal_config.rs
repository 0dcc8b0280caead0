//! The format of `unseal.json`, which is also part of the header of a backup.

use conclave_common::exit::{Exit, Failure};
use conclave_domain::model::recovery_set::RecoverySet;
use conclave_storage::seal::{MasterKey, Secret};
use serde::{Deserialize, Serialize};

use super::recovery::{Contents, Envelope, RecoveryKey};
use crate::cloud::kms::Wrapped;
use crate::config::{KmsConfig, KmsService};

/// The newest version of `unseal.json`; later ones are refused.
const VERSION: u32 = 2;
/// A file keeps this version while it uses nothing that release 0.1.0 lacks.
const VERSION_1: u32 = 1;
/// The header of a backup, which is limited to 4 KiB, contains them all.
const COVERED_KEYS_MAX: usize = 8;

/// `unseal.json`: how a data directory is sealed. It contains no secrets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SealConfig {
    version: u32,
    #[serde(rename = "way")]
    method: SealMethod,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    recovery: Option<Envelope>,
    /// The latest master keys of this node and of the one that it was restored from, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    covered: Vec<CoveredKey>,
}

/// A master key and the first set that it was encrypted to, by their IDs. A key file can come back into use.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct CoveredKey {
    key: String,
    set: String,
}

/// Which recovery shares lead to a member's master key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Coverage {
    /// The ID of the set that can unseal the member.
    pub set: String,
    /// Whether a replaced set obtains the same master key from an earlier copy of the disk.
    pub exposed: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "by", rename_all = "lowercase", deny_unknown_fields)]
pub(super) enum SealMethod {
    Key,
    Passphrase {
        /// Hex.
        salt: String,
        memory_kib: u32,
        passes: u32,
        lanes: u32,
    },
    Pkcs11 {
        /// The master key as encrypted by the HSM, hex.
        wrapped: String,
    },
    Shares,
    Transit(Wrapped),
    AwsKms(Wrapped),
    AzureKeyVault(Wrapped),
    GcpCkms(Wrapped),
}

impl SealMethod {
    pub(super) fn of_kms(kms: &KmsConfig, wrapped: Wrapped) -> Self {
        match kms.service {
            KmsService::Transit(_) => Self::Transit(wrapped),
            KmsService::Aws { .. } => Self::AwsKms(wrapped),
            KmsService::Azure(_) => Self::AzureKeyVault(wrapped),
            KmsService::Google(_) => Self::GcpCkms(wrapped),
        }
    }

    const fn as_str(&self) -> &'static str {
        match self {
            Self::Key => "key",
            Self::Passphrase { .. } => "passphrase",
            Self::Pkcs11 { .. } => "pkcs11",
            Self::Shares => "shares",
            Self::Transit(_) => "transit",
            Self::AwsKms(_) => "awskms",
            Self::AzureKeyVault(_) => "azurekeyvault",
            Self::GcpCkms(_) => "gcpckms",
        }
    }
}

impl SealConfig {
    /// For a directory without `unseal.json`.
    pub fn by_key() -> Self {
        Self::new(SealMethod::Key)
    }

    pub(super) fn new(method: SealMethod) -> Self {
        let is_old = matches!(
            method,
            SealMethod::Key | SealMethod::Passphrase { .. } | SealMethod::Pkcs11 { .. }
        );
        Self {
            version: if is_old { VERSION_1 } else { VERSION },
            method,
            recovery: None,
            covered: Vec::new(),
        }
    }

    pub(super) const fn method(&self) -> &SealMethod {
        &self.method
    }

    /// The master key as a KMS has encrypted it.
    pub(crate) const fn wrapped(&self) -> Option<&Wrapped> {
        match &self.method {
            SealMethod::Transit(wrapped)
            | SealMethod::AwsKms(wrapped)
            | SealMethod::AzureKeyVault(wrapped)
            | SealMethod::GcpCkms(wrapped) => Some(wrapped),
            SealMethod::Key
            | SealMethod::Passphrase { .. }
            | SealMethod::Pkcs11 { .. }
            | SealMethod::Shares => None,
        }
    }

    /// The same recovery shares, with the same master key encrypted again by a KMS.
    pub(crate) fn with_wrapped(self, kms: &KmsConfig, wrapped: Wrapped) -> Self {
        Self { version: VERSION, method: SealMethod::of_kms(kms, wrapped), ..self }
    }

    /// The same method, with `key` encrypted to a set of recovery shares instead of any earlier one.
    pub(crate) fn with_recovery(
        self,
        set: &RecoverySet,
        contents: Contents,
        key: &Secret,
    ) -> Result<Self, Failure> {
        Ok(Self { version: VERSION, recovery: Some(Envelope::seal(set, contents, key)?), ..self })
    }

    /// The same method, with the master key encrypted to a set of recovery shares.
    pub(crate) fn covered_by(
        mut self,
        set: &RecoverySet,
        master: &MasterKey,
    ) -> Result<Self, Failure> {
        let key = master.id();
        let known = self.covered.iter().position(|one| one.key == key);
        let entry =
            known.map_or_else(|| CoveredKey { key, set: set.id() }, |at| self.covered.remove(at));
        self.covered.push(entry);
        self.covered.drain(..self.covered.len().saturating_sub(COVERED_KEYS_MAX));
        self.with_recovery(set, Contents::MasterKey, &master.to_secret())
    }

    /// The same, with the record of the keys that `earlier` has encrypted to shares.
    pub(crate) fn succeeding(self, earlier: &Self) -> Self {
        let version = if earlier.covered.is_empty() { self.version } else { VERSION };
        Self { version, covered: earlier.covered.clone(), ..self }
    }

    /// What the other members are told about the shares that cover this one.
    pub(crate) fn coverage(&self) -> Option<Coverage> {
        let set = self.recovery_set()?.id();
        Some(Coverage { exposed: self.covered.last().is_some_and(|first| first.set != set), set })
    }

    pub(crate) fn without_recovery(self) -> Self {
        Self::new(self.method.clone()).succeeding(&self)
    }

    /// The shares that can take the place of the method.
    pub fn recovery_set(&self) -> Option<RecoverySet> {
        self.recovery.as_ref()?.set()
    }

    /// The key that was given to [`Self::with_recovery`].
    pub(crate) fn recover(&self, contents: Contents, key: &RecoveryKey) -> Result<Secret, Failure> {
        let envelope = self.recovery.as_ref();
        let missing = || Failure::new(Exit::Refused, "no key was encrypted for recovery shares");
        envelope.ok_or_else(missing)?.open(contents, key)
    }

    /// The name of the method, as in `unseal.by`.
    pub const fn by(&self) -> &'static str {
        self.method.as_str()
    }

    /// Parses the text of `unseal.json`.
    ///
    /// # Errors
    /// [`SealConfigError`].
    pub fn parse(text: &str) -> Result<Self, SealConfigError> {
        #[derive(Deserialize)]
        struct Versioned {
            version: u32,
        }
        let damaged = |error: serde_json::Error| SealConfigError::Damaged(error.to_string());
        let Versioned { version } = serde_json::from_str(text).map_err(damaged)?;
        if !(VERSION_1..=VERSION).contains(&version) {
            return Err(SealConfigError::Version(version));
        }
        serde_json::from_str(text).map_err(damaged)
    }
}

/// Why `unseal.json` cannot be read.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum SealConfigError {
    /// An unsupported version.
    #[error(
        "version {0} is not supported (the newest is {VERSION}); start a newer version of conclave"
    )]
    Version(u32),
    /// What is wrong with it.
    #[error("{0}")]
    Damaged(String),
}

#[cfg(test)]
mod tests {
    use conclave_domain::types::digest::unhex_vec;

    use super::*;

    #[test]
    fn seal_config_round_trips_and_newer_versions_are_refused() {
        for text in [
            r#"{"version":1,"way":{"by":"key"}}"#,
            r#"{"version":1,"way":{"by":"passphrase","salt":"00","memory_kib":65536,"passes":3,"lanes":1}}"#,
            r#"{"version":1,"way":{"by":"pkcs11","wrapped":"00ff"}}"#,
        ] {
            let sealing = SealConfig::parse(text).unwrap();
            assert_eq!(serde_json::to_string(&sealing).unwrap(), text);
        }
        assert_eq!(
            SealConfig::parse(r#"{"version":1,"way":{"by":"key"}}"#),
            Ok(SealConfig::by_key())
        );
        let newer = SealConfig::parse(r#"{"version":3,"way":{"by":"thought"}}"#).unwrap_err();
        let newer = newer.to_string();
        assert!(
            newer.contains("version 3") && newer.contains("newer version of conclave"),
            "{newer}"
        );
        for damaged in ["", "{}", r#"{"version":1,"way":{"by":"thought"}}"#] {
            assert!(SealConfig::parse(damaged).is_err(), "{damaged}");
        }
        assert_eq!(unhex_vec("00ff"), Some(vec![0, 255]));
        assert!(unhex_vec("0").is_none() && unhex_vec("0g").is_none() && unhex_vec("é").is_none());
    }
}
