//! Builds the SCRAM verifier of a password, which keeps the password out of the server's logs.
//! Connection poolers compare verifiers byte by byte, so restoring a password needs the
//! parameters from the server's login messages.

use std::num::NonZeroU32;

use aws_lc_rs::{digest, hmac, pbkdf2, rand};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use zeroize::Zeroizing;

use crate::error::DatabaseError;

const KEY_BYTES: usize = 32;
const SALT_BYTES: usize = 16;
/// PostgreSQL's default. Random passwords need no iterations, but some clients, such as Go's lib/pq, reject a low count.
pub(super) const ITERATIONS: NonZeroU32 = NonZeroU32::new(4096).unwrap();

/// Salt and iterations of a SCRAM-SHA-256 verifier.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ScramParameters {
    salt: Vec<u8>,
    iterations: NonZeroU32,
}

impl ScramParameters {
    /// Parameters with a random salt.
    pub(super) fn generate(iterations: NonZeroU32) -> Result<Self, DatabaseError> {
        let mut salt = vec![0; SALT_BYTES];
        rand::fill(&mut salt).map_err(DatabaseError::unavailable)?;
        Ok(Self { salt, iterations })
    }

    /// Reads the server's first message of a login: `r=NONCE,s=SALT,i=ITERATIONS`.
    pub(super) fn parse(message: &[u8]) -> Option<Self> {
        let message = std::str::from_utf8(message).ok()?;
        let field = |name| message.split(',').find_map(|field| field.strip_prefix(name));
        let salt = STANDARD.decode(field("s=")?).ok()?;
        Some(Self { salt, iterations: field("i=")?.parse().ok()? })
    }

    /// The verifier of a password, as `ALTER ROLE` takes it. It has no quotes in it.
    pub(super) fn verifier(&self, password: &str) -> Zeroizing<String> {
        // Like the server does: a password that SASLprep rejects is used unchanged.
        let prepared = stringprep::saslprep(password).map(|text| Zeroizing::new(text.into_owned()));
        let password = prepared.as_ref().map_or(password, |text| text.as_str());
        let mut salted = Zeroizing::new([0; KEY_BYTES]);
        let (algorithm, rounds) = (pbkdf2::PBKDF2_HMAC_SHA256, self.iterations);
        pbkdf2::derive(algorithm, rounds, &self.salt, password.as_bytes(), &mut *salted);
        let key = hmac::Key::new(hmac::HMAC_SHA256, &*salted);
        let client = hmac::sign(&key, b"Client Key");
        let stored = STANDARD.encode(digest::digest(&digest::SHA256, client.as_ref()));
        let server = STANDARD.encode(hmac::sign(&key, b"Server Key"));
        let salt = STANDARD.encode(&self.salt);
        Zeroizing::new(format!("SCRAM-SHA-256${rounds}:{salt}${stored}:{server}"))
    }
}

#[cfg(test)]
mod tests {
    use postgres_protocol::password::scram_sha_256;

    use super::*;

    #[test]
    fn verifier_is_rebuilt_from_the_servers_first_message() {
        for password in ["pencil", "I\u{ad}X \u{2168}", "with, comma = and more", "\u{7}"] {
            let verifier = scram_sha_256(password.as_bytes());
            let (_, rest) = verifier.split_once('$').unwrap();
            let (iterations, rest) = rest.split_once(':').unwrap();
            let (salt, _) = rest.split_once('$').unwrap();
            let message = format!("r=abc+/=,s={salt},i={iterations}");
            let salted = ScramParameters::parse(message.as_bytes()).unwrap();
            assert_eq!(*salted.verifier(password), verifier);
        }
        for message in ["", "r=a,s=AAAA,i=0", "r=a,i=4096", "r=a,s=*,i=4096"] {
            assert_eq!(ScramParameters::parse(message.as_bytes()), None, "{message}");
        }
    }
}
