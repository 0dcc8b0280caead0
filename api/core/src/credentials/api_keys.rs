//! Creates and checks API keys.

use conclave_api_types::api_key_form::CROCKFORD;
use conclave_domain::model::command::Command;
use conclave_domain::model::records::{Digest, NewApiKey, Sealed};
use conclave_domain::types::digest::sha256;
use conclave_domain::types::id::{AccountName, RoleId};
use zeroize::{Zeroize, Zeroizing};

use crate::credentials::error::CredentialError;
use crate::credentials::random::fill_random;
use crate::credentials::signing_keys::new_signing_key;
use crate::error::ApiError;
use crate::ports::{Cipher, Secret};

/// A new API key: 256 random bits as eight numbers in Crockford's base 32.
///
/// # Errors
/// [`CredentialError::Random`].
pub fn new_api_key() -> Result<Zeroizing<String>, CredentialError> {
    let mut bytes = Zeroizing::new([0_u8; 32]);
    fill_random(bytes.as_mut())?;
    Ok(encode_api_key(&bytes))
}

fn encode_api_key(bytes: &[u8; 32]) -> Zeroizing<String> {
    let mut text = Zeroizing::new(String::with_capacity(56));
    for chunk in bytes.as_chunks::<4>().0 {
        let mut number = u32::from_be_bytes(*chunk);
        let mut digits = [0_u8; 7];
        let mut length = 0;
        while number > 0 || length == 0 {
            digits[length] = CROCKFORD[(number % 32) as usize];
            number /= 32;
            length += 1;
        }
        text.extend(digits[..length].iter().rev().map(|digit| char::from(*digit)));
        digits.zeroize();
    }
    text
}

/// The digest that is stored to compare API keys.
pub fn api_key_digest(key: &[u8]) -> Digest {
    Digest(sha256(key))
}

/// Compares a presented key with a digest, in constant time.
pub fn matches_digest(presented: &[u8], digest: &Digest) -> bool {
    let presented = Zeroizing::new(sha256(presented));
    aws_lc_rs::constant_time::verify_slices_are_equal(presented.as_ref(), &digest.0).is_ok()
}

/// Seals an API key for its role.
///
/// # Errors
/// [`CredentialError::Seal`].
pub fn seal_api_key(
    cipher: &Cipher,
    role: &RoleId,
    key: &str,
) -> Result<NewApiKey, CredentialError> {
    let sealed = cipher
        .seal(role, &Secret::new(key.as_bytes().to_vec()))
        .map_err(|fault| CredentialError::Seal(fault.to_string()))?;
    Ok(NewApiKey { sealed, digest: api_key_digest(key.as_bytes()) })
}

/// Opens a role's sealed API key.
///
/// # Errors
/// [`ApiError::Internal`], when the cipher cannot open it.
pub fn open_api_key(
    cipher: &Cipher,
    role: &RoleId,
    sealed: &Sealed,
) -> Result<Zeroizing<String>, ApiError> {
    #[expect(
        clippy::disallowed_methods,
        reason = "a role's key is governed by proof, not by a permit"
    )]
    let opened = cipher.open(role, sealed).map_err(|fault| {
        ApiError::Internal(format!("cannot decrypt the API key of {role}: {fault}"))
    })?;
    Ok(Zeroizing::new(String::from_utf8_lossy(opened.expose_secret()).into_owned()))
}

/// The command that creates an account, and the API key of its `admin` in plain text. Generates an
/// RSA key: call it on the blocking pool.
///
/// # Errors
/// [`CredentialError`].
pub fn new_account(
    cipher: &Cipher,
    account: &AccountName,
) -> Result<(Command, Zeroizing<String>), CredentialError> {
    let key = new_api_key()?;
    let admin = conclave_domain::access::rbac::admin_role(account);
    let command = Command::CreateAccount {
        account: account.clone(),
        signing_key: new_signing_key(cipher, account)?,
        admin_key: seal_api_key(cipher, &admin, &key)?,
    };
    Ok((command, key))
}

#[cfg(test)]
mod tests {
    use conclave_api_types::api_key_form::{is_generated_api_key, looks_like_api_key};

    use super::*;

    #[test]
    fn api_keys_are_45_to_60_crockford_characters() {
        let mut bytes = [0; 32];
        bytes[3] = 31;
        bytes[7] = 32;
        bytes[8..12].fill(0xff);
        assert_eq!(encode_api_key(&bytes).as_str(), "z103zzzzzz00000");
        for _ in 0..100 {
            let key = new_api_key().unwrap();
            assert!((45..=60).contains(&key.len()), "{}", key.len());
            assert!(key.bytes().all(|byte| CROCKFORD.contains(&byte)));
            assert!(is_generated_api_key(key.as_bytes()));
        }
    }

    #[test]
    fn long_passwords_are_not_taken_for_api_keys() {
        for password in ["0a9f".repeat(12), "correcthorsebatterystaple".repeat(2), "zx".repeat(16)]
        {
            assert!(!looks_like_api_key(password.as_bytes()), "{password}");
        }
    }
}
