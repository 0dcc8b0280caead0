//! Session keys, which clients store and send in place of an API key. A session key is a [`Session`] that is signed
//! for another purpose than a cookie, so it expires and is revoked like one.
//!
//! The command line gets one as a native OAuth client would (RFC 8252 and RFC 7636): a login in the console yields a
//! code, and only the process that has chosen the code's challenge can redeem it. Nothing is stored, so this also works
//! on a follower without a leader. Redeeming a code again returns the same key.

use aws_lc_rs::constant_time::verify_slices_are_equal;
use conclave_api_types::authn::SESSION_KEY_PREFIX;
use conclave_domain::types::digest::sha256;
use conclave_domain::types::time::Timestamp;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::reauthentication::TTL_SECONDS;
use super::session::Session;
use crate::credentials::signed::{signed, verified};
use crate::ports::Cipher;
use crate::wire::base64;

/// The longest key. It has the groups from an identity provider, which must also fit into a cookie.
pub const KEY_BYTES_MAX: usize = 4096;
const KEY: &str = "session key";
const CODE: &str = "login code";

/// The SHA-256 digest of a code verifier.
#[derive(Debug, Clone, Copy)]
pub struct Challenge([u8; 32]);

impl Challenge {
    /// Parses its form in URL-safe base64.
    pub fn parse(text: &str) -> Option<Self> {
        base64::decode_url(text)?.try_into().ok().map(Self)
    }
}

#[derive(Serialize, Deserialize)]
struct Code {
    session: Session,
    challenge: String,
    expires_at: i64,
}

/// The code for a session whose user has just authenticated.
pub fn issue_code(
    cipher: &Cipher,
    session: Session,
    challenge: Challenge,
    now: Timestamp,
) -> String {
    let (session, challenge) = (session.without_idle_limit(), base64::encode_url(&challenge.0));
    signed(cipher, CODE, &Code { session, challenge, expires_at: now.seconds() + TTL_SECONDS })
}

/// The session of a code; `None` if the code is forged, has expired, or belongs to another verifier.
pub fn redeem_code(cipher: &Cipher, code: &str, verifier: &str, now: Timestamp) -> Option<Session> {
    let Code { session, challenge, expires_at } = verified(cipher, CODE, code)?;
    verify_slices_are_equal(&Challenge::parse(&challenge)?.0, &sha256(verifier.as_bytes())).ok()?;
    (now.seconds() < expires_at).then_some(session)
}

/// The key of a session without an idle limit: one word of URL-safe characters.
pub fn to_text(cipher: &Cipher, session: &Session) -> Zeroizing<String> {
    Zeroizing::new([SESSION_KEY_PREFIX, &Zeroizing::new(signed(cipher, KEY, session))].concat())
}

/// The session of a key, which may have expired; `None` unless the cluster has issued the key.
pub fn parse(cipher: &Cipher, key: &[u8]) -> Option<Session> {
    verified(cipher, KEY, std::str::from_utf8(key).ok()?.strip_prefix(SESSION_KEY_PREFIX)?)
}

/// Whether a text has the form of a key, whoever has signed it.
pub fn looks_like_key(text: &str) -> bool {
    let claims = text
        .strip_prefix(SESSION_KEY_PREFIX)
        .and_then(|rest| base64::decode_url(rest.split_once('.')?.0));
    claims.is_some_and(|claims| serde_json::from_slice::<Session>(&claims).is_ok())
}
