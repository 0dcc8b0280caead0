//! Creates and opens master keys with each method. The parameters are in `unseal.json`
//! ([`SealConfig`]).

use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::types::digest::{hex, unhex, unhex_vec};
use conclave_storage::seal::{MasterKey, PASSPHRASE_CHARS_MIN, PassphraseParams, Secret};

use super::hsm::{self, HsmError};
use super::recovery::{Contents, RecoveryKey};
use super::seal_config::SealMethod;
pub use super::seal_config::{SealConfig, SealConfigError};
use crate::cloud::kms;
use crate::config::{Config, SecretSource, UnsealConfig};

/// Why the master key is not available.
#[derive(Debug)]
pub enum MasterKeyError {
    /// Waiting can help: for a person, the HSM or the KMS.
    Waiting {
        /// The reason for clients.
        public_reason: &'static str,
        /// The reason for operators.
        reason: String,
    },
    /// The HSM rejected the PIN. Trying again could lock the token.
    PinRejected(String),
    /// An operator has to fix something.
    Failed(Failure),
}

impl From<Failure> for MasterKeyError {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

impl From<HsmError> for MasterKeyError {
    fn from(error: HsmError) -> Self {
        match error {
            HsmError::Unavailable(why) => {
                Self::Waiting { public_reason: "its HSM is not responding", reason: why }
            }
            HsmError::PinRejected(why) => Self::PinRejected(why),
            HsmError::Misconfigured(why) => Self::Failed(Failure::new(Exit::Configuration, why)),
        }
    }
}

impl From<MasterKeyError> for Failure {
    fn from(no_key: MasterKeyError) -> Self {
        match no_key {
            MasterKeyError::Waiting { reason: why, .. } => Self::new(Exit::Unavailable, why),
            MasterKeyError::PinRejected(why) => Self::new(Exit::Configuration, why),
            MasterKeyError::Failed(failure) => failure,
        }
    }
}

/// Opens the master key with a method; none if the directory is sealed with another method. `given`
/// is the secret, if it was read already.
pub fn derive_master_key(
    config: &UnsealConfig,
    sealing: &SealConfig,
    provided: Option<&Secret>,
) -> Result<Option<MasterKey>, MasterKeyError> {
    let read;
    let secret = |what: &str| {
        let source = config.source().filter(|_| provided.is_none());
        source.map(|source| source.read_secret(what)).transpose()
    };
    let master = match (config, sealing.method()) {
        (UnsealConfig::Shares, _) if sealing.recovery_set().is_some() => {
            return Err(MasterKeyError::Waiting {
                public_reason: "it is waiting for recovery shares",
                reason: "it is waiting for recovery shares".to_owned(),
            });
        }
        (UnsealConfig::Key(SecretSource::File(path)), SealMethod::Key) if provided.is_none() => {
            MasterKey::load(path).context(Exit::Fault, "master key")?
        }
        (UnsealConfig::Key(source), SealMethod::Key) => {
            read = secret("master key")?;
            parse_master_key(provided.or(read.as_ref()), source)?
        }
        (
            UnsealConfig::Passphrase(source),
            SealMethod::Passphrase { salt, memory_kib, passes, lanes },
        ) => {
            if *source == SecretSource::Prompt && provided.is_none() {
                return Err(MasterKeyError::Waiting {
                    public_reason: "it is waiting for its passphrase",
                    reason: "it is waiting for its passphrase: run conclave cluster unseal"
                        .to_owned(),
                });
            }
            read = secret("passphrase")?;
            let passphrase =
                provided.or(read.as_ref()).ok_or_else(|| missing_secret("passphrase"))?;
            let salt = unhex(salt).ok_or_else(|| damaged_config("salt is not 32 hex digits"))?;
            let (memory_kib, passes, lanes) = (*memory_kib, *passes, *lanes);
            let stretching = PassphraseParams { salt, memory_kib, passes, lanes };
            stretching.master_key(passphrase).context(Exit::Fault, "unseal.json")?
        }
        (UnsealConfig::Pkcs11(config), SealMethod::Pkcs11 { wrapped }) => {
            let wrapped = unhex_vec(wrapped)
                .ok_or_else(|| damaged_config("the field wrapped is not hexadecimal"))?;
            read = secret("PIN")?;
            let pin = provided.or(read.as_ref()).ok_or_else(|| missing_secret("PIN"))?;
            let key = hsm::open(config, pin, &wrapped)?;
            MasterKey::from_secret(&key).context(Exit::Fault, "master key")?
        }
        (UnsealConfig::Kms(config), _) => {
            let wrapped = sealing.wrapped().filter(|_| sealing.by() == config.method());
            let Some(wrapped) = wrapped else { return Ok(None) };
            // A refusal is retried too, because it can be corrected without touching the node.
            let key = kms::unwrap(config, wrapped).map_err(|error| MasterKeyError::Waiting {
                public_reason: "its KMS has not released the master key",
                reason: error.to_string(),
            })?;
            MasterKey::from_secret(&key).context(Exit::Fault, "master key")?
        }
        _ => return Ok(None),
    };
    Ok(Some(master))
}

/// Creates a master key with the configured method, or uses an existing one. `given` is the secret,
/// if it was read already. The key is opened again as a test, as the next start will do. Slow: do
/// not call it from an async task.
///
/// # Errors
/// What is missing, and how to provide it.
pub fn create_master_key_blocking(
    config: &UnsealConfig,
    provided: Option<&Secret>,
) -> Result<(MasterKey, SealConfig), Failure> {
    let read = match config {
        // A key file is read below, since it may have to be created.
        UnsealConfig::Key(SecretSource::File(_)) | UnsealConfig::Kms(_) | UnsealConfig::Shares => {
            None
        }
        _ if provided.is_some() => None,
        UnsealConfig::Key(source) => Some(source.read_secret("master key")?),
        UnsealConfig::Passphrase(source) => Some(source.read_secret("passphrase")?),
        UnsealConfig::Pkcs11(hsm) => Some(hsm.pin.read_secret("PIN")?),
    };
    let secret = provided.or(read.as_ref());
    let (master, method) = match config {
        UnsealConfig::Key(SecretSource::File(path)) if secret.is_none() => {
            if !path.exists() {
                let what = format!("master key: cannot create {}", path.display());
                create_key_file(path).context(Exit::Configuration, what)?;
            }
            (MasterKey::load(path).context(Exit::Configuration, "master key")?, SealMethod::Key)
        }
        UnsealConfig::Key(source) => (parse_master_key(secret, source)?, SealMethod::Key),
        UnsealConfig::Passphrase(_) => {
            let (master, stretching) = key_from_passphrase(secret)?;
            let PassphraseParams { salt, memory_kib, passes, lanes } = stretching;
            (master, SealMethod::Passphrase { salt: hex(&salt), memory_kib, passes, lanes })
        }
        UnsealConfig::Pkcs11(hsm) => {
            let key = Secret::random(32).context(Exit::Fault, "master key")?;
            let wrapped = hsm::seal(hsm, secret.ok_or_else(|| missing_secret("PIN"))?, &key)?;
            let master = MasterKey::from_secret(&key).context(Exit::Fault, "master key")?;
            (master, SealMethod::Pkcs11 { wrapped: hex(&wrapped) })
        }
        UnsealConfig::Kms(config) => {
            let key = Secret::random(32).context(Exit::Fault, "master key")?;
            let wrapped = kms::wrap(config, &key).map_err(|error| {
                let text = format!(
                    "{error}. If that key is lost, configure another key or method in [unseal]"
                );
                Failure::new(Exit::Unavailable, text)
            })?;
            let master = MasterKey::from_secret(&key).context(Exit::Fault, "master key")?;
            (master, SealMethod::of_kms(config, wrapped))
        }
        UnsealConfig::Shares => {
            let text = "unseal.by is \"shares\", but this node has none yet; set it up with another \
                        method, create shares if the cluster has none, and then switch with \
                        `conclave cluster keys rewrap --share`";
            return Err(Failure::new(Exit::Configuration, text));
        }
    };
    let sealing = SealConfig::new(method);
    let again = derive_master_key(config, &sealing, secret).map_err(|no_key| {
        let Failure { exit, message } = Failure::from(no_key);
        let text = format!(
            "cannot decrypt the master key just sealed by {config}, so it is not used: {message}"
        );
        Failure::new(exit, text)
    })?;
    if again.is_none_or(|again| again.id() != master.id()) {
        let text = format!("{config} returned two different keys, so neither is used: try again");
        return Err(Failure::new(Exit::Fault, text));
    }
    Ok((master, sealing))
}

/// As [`create_master_key_blocking`], for async tasks.
///
/// # Errors
/// As there.
pub async fn create_master_key(
    config: &Config,
    secret: Option<Secret>,
) -> Result<(MasterKey, SealConfig), Failure> {
    let unseal = config.unseal.clone();
    let making =
        tokio::task::spawn_blocking(move || create_master_key_blocking(&unseal, secret.as_ref()));
    making.await.context(Exit::Failed, "master key")?
}

/// Creates a master key that only recovery shares can open. Having their key proves that they exist.
pub(crate) fn create_master_key_for_shares(
    shares: &RecoveryKey,
) -> Result<(MasterKey, SealConfig), Failure> {
    let key = Secret::random(32).context(Exit::Fault, "master key")?;
    let sealing = SealConfig::new(SealMethod::Shares).with_recovery(
        &shares.set,
        Contents::MasterKey,
        &key,
    )?;
    Ok((recover_master_key(&sealing, shares)?, sealing))
}

/// Opens the master key of a data directory with recovery shares, whatever its method.
pub(crate) fn recover_master_key(
    sealing: &SealConfig,
    shares: &RecoveryKey,
) -> Result<MasterKey, Failure> {
    let key = sealing.recover(Contents::MasterKey, shares)?;
    MasterKey::from_secret(&key).context(Exit::Fault, "master key")
}

/// The file gets its name only once it is complete. A process that is killed would otherwise leave an empty key file,
/// which every later attempt refuses.
fn create_key_file(path: &std::path::Path) -> std::io::Result<()> {
    let path = std::path::absolute(path)?;
    let directory = path.parent().unwrap_or(&path);
    let create = |draft: &std::path::Path| MasterKey::create(draft).map_err(std::io::Error::other);
    tempfile::Builder::new().make_in(directory, create)?.persist_noclobber(&path)?;
    std::fs::File::open(directory)?.sync_all()
}

/// Derives a key with a new salt; refuses a passphrase that is too short.
fn key_from_passphrase(
    passphrase: Option<&Secret>,
) -> Result<(MasterKey, PassphraseParams), Failure> {
    let passphrase = passphrase.ok_or_else(|| missing_secret("passphrase"))?;
    let text = std::str::from_utf8(passphrase.expose_secret());
    let chars = text.map_or(passphrase.len(), |text| text.chars().count());
    if chars < PASSPHRASE_CHARS_MIN {
        let text = format!(
            "the passphrase has {chars} characters; use at least {PASSPHRASE_CHARS_MIN}, because \
             anyone with a copy of the disk can try passphrases without limit"
        );
        return Err(Failure::new(Exit::Refused, text));
    }
    let stretching = PassphraseParams::new().context(Exit::Fault, "salt")?;
    let master = stretching.master_key(passphrase).context(Exit::Fault, "passphrase")?;
    Ok((master, stretching))
}

fn parse_master_key(text: Option<&Secret>, source: &SecretSource) -> Result<MasterKey, Failure> {
    let text = text.ok_or_else(|| missing_secret("master key"))?;
    MasterKey::from_text(text.expose_secret(), &source.to_string())
        .context(Exit::Configuration, "master key")
}

fn missing_secret(what: &str) -> Failure {
    Failure::new(Exit::Usage, format!("no {what} was provided"))
}

fn damaged_config(what: &str) -> Failure {
    let text = format!("unseal.json is damaged: {what}; restore it from a backup");
    Failure::new(Exit::Fault, text)
}
