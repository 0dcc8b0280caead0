//! Checks how strong passwords are, hashes them and verifies them.

use std::sync::Arc;

use argon2::Argon2;
use argon2::password_hash::phc::PasswordHash;
use argon2::password_hash::{PasswordHasher, PasswordVerifier};
use zeroize::Zeroizing;

use crate::credentials::error::CredentialError;
use crate::credentials::random::fill_random;
use crate::error::ApiError;
use crate::quota::{Client, Quota};

/// Whether a password is strong enough: 12 to 128 characters with at least two upper case letters,
/// two lower case letters, one digit and one space or punctuation mark, and no line break.
pub fn is_strong_password(password: &str) -> bool {
    let count = |predicate: fn(char) -> bool| password.chars().filter(|c| predicate(*c)).count();
    let length = password.chars().count();
    (12..=128).contains(&length)
        && count(char::is_uppercase) >= 2
        && count(char::is_lowercase) >= 2
        && count(|c| c.is_ascii_digit()) >= 1
        && count(|c| c == ' ' || c.is_ascii_punctuation()) >= 1
        && !password.contains(['\n', '\r'])
}

/// Hashes and checks passwords with Argon2id on the blocking pool, with a limited queue.
pub struct PasswordService {
    quota: Quota,
    /// Checked for users without a password hash, so that unknown users take the same time.
    dummy_hash: Arc<str>,
}

impl PasswordService {
    /// Also computes the dummy hash, which takes about 25 ms.
    pub(crate) fn new(parallel_max: usize, waiting_max: usize) -> Result<Self, CredentialError> {
        let mut nobody = Zeroizing::new([0_u8; 32]);
        fill_random(nobody.as_mut())?;
        Ok(Self {
            quota: Quota::new(
                parallel_max.min(waiting_max),
                waiting_max.saturating_sub(parallel_max),
            ),
            dummy_hash: hash_password(nobody.as_ref())?.into(),
        })
    }

    /// Whether the password matches the hash. Without a hash the result is `false`, after the same
    /// time.
    pub async fn check(
        &self,
        client: Client,
        password: Zeroizing<Vec<u8>>,
        hash: Option<String>,
    ) -> Result<bool, ApiError> {
        let known = hash.is_some();
        let text = hash.map_or_else(|| self.dummy_hash.clone(), Arc::from);
        let matched = self.run(client, move || {
            let Ok(hash) = PasswordHash::new(&text) else { return false };
            Argon2::default().verify_password(&password, &hash).is_ok()
        });
        Ok(matched.await? && known)
    }

    /// Hashes a new password to a PHC string.
    pub async fn hash(
        &self,
        client: Client,
        password: Zeroizing<Vec<u8>>,
    ) -> Result<String, ApiError> {
        Ok(self.run(client, move || hash_password(&password)).await??)
    }

    async fn run<R: Send + 'static>(
        &self,
        client: Client,
        work: impl FnOnce() -> R + Send + 'static,
    ) -> Result<R, ApiError> {
        let permit = self
            .quota
            .acquire(client)
            .await
            .ok_or_else(|| ApiError::unavailable("too many password checks are waiting"))?;
        let working = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            work()
        });
        working
            .await
            .map_err(|error| ApiError::Internal(format!("cannot hash the password: {error}")))
    }
}

fn hash_password(password: &[u8]) -> Result<String, CredentialError> {
    let hash = Argon2::default()
        .hash_password(password)
        .map_err(|_unspecified| CredentialError::Random)?;
    Ok(hash.to_string())
}

#[cfg(test)]
mod tests {
    use super::is_strong_password;

    #[test]
    fn weak_passwords_are_refused() {
        assert!(is_strong_password("AZerty12345!"));
        for weak in ["AZerty1234!", "azerty12345!", "AZERTY12345!", "AZertyuiopq!", "AZerty123456"]
        {
            assert!(!is_strong_password(weak), "{weak}");
        }
        assert!(!is_strong_password("AZerty12345!\n"));
        assert!(!is_strong_password(&"AZerty12345!".repeat(11)));
    }
}
