//! Seals the master key with an AES key in an HSM, through PKCS#11. The module is loaded only while
//! it is used: a running node needs no HSM.
//!
//! The standard does not say who creates the initialisation vector (IV) for AES-GCM, and HSMs
//! differ: see [`Iv`]. So a sealed key is used only if the HSM can open it again.

use std::sync::{Mutex, PoisonError};

use conclave_common::exit::{Exit, Failure};
use conclave_outbound::lockout::{AccountKind, LoginGuard, Verdict};
use conclave_storage::seal::Secret;
use cryptoki::context::{CInitializeArgs, CInitializeFlags, Pkcs11};
use cryptoki::error::{Error, RvError};
use cryptoki::mechanism::aead::GcmParams;
use cryptoki::mechanism::{Mechanism, MechanismType};
use cryptoki::object::{Attribute, KeyType, ObjectClass, ObjectHandle};
use cryptoki::session::{Session, UserType};
use cryptoki::slot::{Slot, TokenInfo};
use cryptoki::types::RawAuthPin;

use crate::config::Pkcs11Config;

const IV_BYTES: usize = 12;
const TAG_BITS: u64 = 128;
/// A master key and its authentication tag.
const BODY_BYTES: usize = 32 + 16;
const SOFTHSM_MANUFACTURER: &str = "SoftHSM project";
const AAD: &[u8] = b"conclave master key v1";

/// What to pass to the HSM as the IV for encryption, in the order in which it is tried.
#[derive(Debug, Clone, Copy)]
enum Iv {
    /// Random bytes. Some HSMs replace them with their own, or append their own IV to the
    /// ciphertext, as Luna does in FIPS mode.
    Random,
    /// Zeros, which the HSM overwrites with its own IV: AWS `CloudHSM`.
    Zeros,
    /// Nothing: Luna in FIPS mode, if its firmware refuses an IV that it would not use.
    Nothing,
}

/// Why an HSM operation failed.
#[derive(Debug)]
pub(super) enum HsmError {
    /// It may work later.
    Unavailable(String),
    /// An operator has to fix something.
    Misconfigured(String),
    /// Trying again could lock the token.
    PinRejected(String),
}

impl From<HsmError> for Failure {
    fn from(error: HsmError) -> Self {
        match error {
            HsmError::Unavailable(why) => Self::new(Exit::Unavailable, why),
            HsmError::Misconfigured(why) | HsmError::PinRejected(why) => {
                Self::new(Exit::Configuration, why)
            }
        }
    }
}

/// Seals a master key. Creates the AES key in the token if there is none with the label.
// sealed = IV (12) | ciphertext (32) | tag (16) | IV appended by the HSM, if any, which then
// replaces the first
pub(super) fn seal(
    config: &Pkcs11Config,
    pin: &Secret,
    plain: &Secret,
) -> Result<Vec<u8>, HsmError> {
    // Only an operator's command seals a key.
    guard(config).resume();
    with_session(config, pin, |library, session| {
        require_gcm(library, session, config)?;
        let key = match find_key(session, config)? {
            Some(key) => key,
            None => generate_key(session, config)?,
        };
        let mut refusals = Vec::new();
        for iv in [Iv::Random, Iv::Zeros, Iv::Nothing] {
            match seal_with(session, key, plain, iv) {
                Ok(sealed) => return Ok(sealed),
                Err(error) => refusals.push(format!("IV {iv:?}: {error}")),
            }
        }
        Err(HsmError::Misconfigured(format!(
            "the HSM token {:?} cannot encrypt and decrypt data with AES-GCM ({}): use another \
             HSM, or another method in [unseal]",
            config.token,
            refusals.join("; ")
        )))
    })
}

/// Seals, and checks that the HSM can open the result.
fn seal_with(
    session: &Session,
    key: ObjectHandle,
    plain: &Secret,
    iv: Iv,
) -> Result<Vec<u8>, String> {
    let mut buffer = match iv {
        Iv::Random => {
            let random = session.generate_random_vec(u32::try_from(IV_BYTES).unwrap_or(12));
            random.map_err(|error| error_text(&error))?
        }
        Iv::Zeros => vec![0; IV_BYTES],
        Iv::Nothing => Vec::new(),
    };
    let params = GcmParams::new(&mut buffer, AAD, TAG_BITS.into());
    let mechanism = Mechanism::AesGcm(params.map_err(|error| error_text(&error))?);
    let body = session.encrypt(&mechanism, key, plain.expose_secret());
    let body = body.map_err(|error| error_text(&error))?;
    buffer.resize(IV_BYTES, 0);
    if body.len() <= BODY_BYTES && buffer.iter().all(|byte| *byte == 0) {
        // Using an IV twice with the same key would reveal both master keys.
        return Err("it uses zeros as the IV".to_owned());
    }
    let sealed = [buffer, body].concat();
    match open_with(session, key, &sealed) {
        Ok(opened) if opened.matches(plain.expose_secret()) => Ok(sealed),
        Ok(_) => Err("the decrypted data does not match the original".to_owned()),
        Err(OpenError::TooShort) => Err("its output is too short".to_owned()),
        Err(OpenError::Hsm(error)) => Err(error_text(&error)),
    }
}

/// Opens a sealed master key.
pub(super) fn open(config: &Pkcs11Config, pin: &Secret, sealed: &[u8]) -> Result<Secret, HsmError> {
    with_session(config, pin, |_library, session| {
        let Pkcs11Config { token, key: label, .. } = config;
        let key = find_key(session, config)?.ok_or_else(|| {
            HsmError::Misconfigured(format!(
                "the token {token:?} has no key labeled {label:?}, with which this node's \
                 master key was sealed: check unseal.token and unseal.key, or restore the key \
                 in the HSM"
            ))
        })?;
        open_with(session, key, sealed).map_err(|error| match error {
            OpenError::TooShort => {
                HsmError::Misconfigured("unseal.json is damaged: wrapped is too short".to_owned())
            }
            OpenError::Hsm(error) => {
                let what = "cannot decrypt the master key: the label may refer to a different key";
                if is_one_of(
                    &error,
                    &[RvError::EncryptedDataInvalid, RvError::EncryptedDataLenRange],
                ) {
                    misconfigured(config, what, &error)
                } else {
                    unavailable(config, what, &error)
                }
            }
        })
    })
}

/// Why a sealed key cannot be opened.
enum OpenError {
    /// It is too short.
    TooShort,
    /// The HSM returned an error.
    Hsm(Error),
}

fn open_with(session: &Session, key: ObjectHandle, sealed: &[u8]) -> Result<Secret, OpenError> {
    let (first_iv, rest) = sealed.split_at_checked(IV_BYTES).ok_or(OpenError::TooShort)?;
    let (body, appended) = rest.split_at_checked(BODY_BYTES).ok_or(OpenError::TooShort)?;
    let mut iv = if appended.is_empty() { first_iv.to_vec() } else { appended.to_vec() };
    let params = GcmParams::new(&mut iv, AAD, TAG_BITS.into()).map_err(OpenError::Hsm)?;
    let opened = session.decrypt(&Mechanism::AesGcm(params), key, body);
    opened.map(Secret::new).map_err(OpenError::Hsm)
}

/// Checks for AES-GCM support before a useless key is created.
fn require_gcm(library: &Pkcs11, session: &Session, config: &Pkcs11Config) -> Result<(), HsmError> {
    let slot = session.get_session_info().map(|info| info.slot_id());
    let known = slot.and_then(|slot| library.get_mechanism_list(slot));
    // Some HSMs list no mechanisms; try those anyway.
    if known.is_ok_and(|known| !known.is_empty() && !known.contains(&MechanismType::AES_GCM)) {
        return Err(HsmError::Misconfigured(format!(
            "the HSM token {:?} does not support AES-GCM (CKM_AES_GCM), which is required to \
             seal master keys: use an HSM that does, or another method in [unseal]",
            config.token
        )));
    }
    Ok(())
}

/// Whether a login leaves the token intact even if the machine crashes. `SoftHSM` truncates and rewrites the file of the
/// token at each login.
///
/// # Errors
/// When the token is not available, or a wrong PIN would lock it. Other members may have used up its attempts.
pub(crate) fn has_safe_login(config: &Pkcs11Config) -> Result<bool, Failure> {
    let checked = with_token(config, |_, _, token| {
        if token.user_pin_final_try() || token.user_pin_locked() {
            return Err(HsmError::Misconfigured(format!(
                "the HSM token {:?} is locked, or would be after one more wrong PIN: reset its \
                 count of failed logins, and check the PIN of every member",
                config.token
            )));
        }
        Ok(token.manufacturer_id() != SOFTHSM_MANUFACTURER)
    });
    Ok(checked?)
}

fn with_token<T>(
    config: &Pkcs11Config,
    work: impl FnOnce(&Pkcs11, Slot, &TokenInfo) -> Result<T, HsmError>,
) -> Result<T, HsmError> {
    // A module is initialized and finalized for the whole process.
    static IN_USE: Mutex<()> = Mutex::new(());
    let _turn = IN_USE.lock().unwrap_or_else(PoisonError::into_inner);
    let module = config.module.display();
    let library = Pkcs11::new(&config.module).map_err(|error| {
        HsmError::Misconfigured(format!(
            "unseal.module = \"{module}\" cannot be loaded: {error}; set it to the PKCS#11 module \
             of the HSM"
        ))
    })?;
    let result = find_token(&library, config).and_then(|(slot, info)| work(&library, slot, &info));
    if let Err(error) = library.finalize() {
        tracing::debug!(%error, "hsm.finalize");
    }
    result
}

fn find_token(library: &Pkcs11, config: &Pkcs11Config) -> Result<(Slot, TokenInfo), HsmError> {
    match library.initialize(CInitializeArgs::new(CInitializeFlags::OS_LOCKING_OK)) {
        Err(error) if !is_one_of(&error, &[RvError::CryptokiAlreadyInitialized]) => {
            return Err(unavailable(config, "cannot be initialized", &error));
        }
        Ok(()) | Err(_) => {}
    }
    let slots = library.get_slots_with_token();
    let slots = slots.map_err(|error| unavailable(config, "cannot list its slots", &error))?;
    let mut tokens =
        slots.into_iter().filter_map(|slot| Some((slot, library.get_token_info(slot).ok()?)));
    tokens.find(|(_, info)| info.label().trim_end() == config.token).ok_or_else(|| {
        HsmError::Unavailable(format!(
            "the HSM has no token labeled {:?}: check that it is connected, and unseal.token",
            config.token
        ))
    })
}

fn with_session<T>(
    config: &Pkcs11Config,
    pin: &Secret,
    work: impl FnOnce(&Pkcs11, &Session) -> Result<T, HsmError>,
) -> Result<T, HsmError> {
    with_token(config, |library, slot, _| {
        let login = || log_in(library, slot, config, pin);
        let session =
            guard(config).attempt_blocking(&[pin.expose_secret()], login, |result| match result {
                Ok(_) => Verdict::Accepted,
                Err(HsmError::PinRejected(reason)) => Verdict::rejected("PIN", reason),
                Err(_) => Verdict::Unknown,
            });
        work(library, &session.map_err(|rejected| HsmError::PinRejected(rejected.to_string()))??)
    })
}

fn guard(config: &Pkcs11Config) -> LoginGuard {
    LoginGuard::new(AccountKind::Hsm, &[&config.module.to_string_lossy(), &config.token])
}

fn log_in(
    library: &Pkcs11,
    slot: Slot,
    config: &Pkcs11Config,
    pin: &Secret,
) -> Result<Session, HsmError> {
    // Some HSMs have no read-only sessions (AWS CloudHSM); write-protected tokens have no others.
    let session = match library.open_rw_session(slot) {
        Err(error) if is_one_of(&error, &[RvError::TokenWriteProtected]) => {
            library.open_ro_session(slot)
        }
        opened => opened,
    };
    let session = session.map_err(|error| unavailable(config, "cannot open a session", &error))?;
    let pin = RawAuthPin::new(Box::new(pin.expose_secret().to_vec()));
    match session.login_with_raw(UserType::User, &pin) {
        Ok(()) => {}
        Err(error) if is_one_of(&error, &[RvError::UserAlreadyLoggedIn]) => {}
        Err(error)
            if is_one_of(
                &error,
                &[
                    RvError::PinIncorrect,
                    RvError::PinInvalid,
                    RvError::PinLenRange,
                    RvError::PinExpired,
                    RvError::PinLocked,
                ],
            ) =>
        {
            return Err(HsmError::PinRejected(format!(
                "the token {:?} rejected the PIN ({}): correct the PIN in {}",
                config.token,
                error_text(&error),
                config.pin
            )));
        }
        Err(error) => return Err(unavailable(config, "rejected the login", &error)),
    }
    Ok(session)
}

fn find_key(session: &Session, config: &Pkcs11Config) -> Result<Option<ObjectHandle>, HsmError> {
    let template = [
        Attribute::Class(ObjectClass::SECRET_KEY),
        Attribute::KeyType(KeyType::AES),
        Attribute::Label(config.key.clone().into_bytes()),
    ];
    let found = session.find_objects(&template);
    let found = found.map_err(|error| unavailable(config, "cannot search for keys", &error))?;
    if found.len() > 1 {
        return Err(HsmError::Misconfigured(format!(
            "the token {:?} has {} AES keys labeled {:?}: give each key a unique label",
            config.token,
            found.len(),
            config.key
        )));
    }
    Ok(found.first().copied())
}

/// Creates the sealing key, which can never leave the token.
fn generate_key(session: &Session, config: &Pkcs11Config) -> Result<ObjectHandle, HsmError> {
    let template = [
        Attribute::Token(true),
        Attribute::Private(true),
        Attribute::Sensitive(true),
        Attribute::Extractable(false),
        Attribute::Encrypt(true),
        Attribute::Decrypt(true),
        Attribute::ValueLen(32_u64.into()),
        Attribute::Label(config.key.clone().into_bytes()),
    ];
    let key = session.generate_key(&Mechanism::AesKeyGen, &template);
    let key = key.map_err(|error| misconfigured(config, "cannot create an AES-256 key", &error))?;
    tracing::info!(token = config.token, key = config.key, "hsm.key made");
    Ok(key)
}

fn is_one_of(error: &Error, these: &[RvError]) -> bool {
    matches!(error, Error::Pkcs11(code, _) if these.contains(code))
}

/// The error code only: the library's own text is a whole paragraph of the standard.
fn error_text(error: &Error) -> String {
    if let Error::Pkcs11(code, function) = error {
        format!("{function:?}: {code:?}")
    } else {
        error.to_string()
    }
}

fn unavailable(config: &Pkcs11Config, what: &str, error: &Error) -> HsmError {
    HsmError::Unavailable(format!(
        "the HSM token {:?} {what} ({})",
        config.token,
        error_text(error)
    ))
}

fn misconfigured(config: &Pkcs11Config, what: &str, error: &Error) -> HsmError {
    HsmError::Misconfigured(format!(
        "the HSM token {:?} {what} ({})",
        config.token,
        error_text(error)
    ))
}
