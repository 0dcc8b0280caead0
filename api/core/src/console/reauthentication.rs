//! Proof that the user of a session has just authenticated again. It is returned in a response body and sent
//! in a header, never in a cookie, so that no copy of the cookie includes it.

use conclave_domain::types::time::Timestamp;
use http::HeaderMap;
use serde::{Deserialize, Serialize};

use super::session::Session;
use crate::credentials::signed::{signed, verified};
use crate::error::ApiError;
use crate::ports::Cipher;

/// How long a proof is valid.
pub const TTL_SECONDS: i64 = 5 * 60;
const HEADER: &str = "x-conclave-reauthentication";
const PURPOSE: &str = "reauthentication";

#[derive(Serialize, Deserialize)]
struct Claims {
    session: String,
    expires_at: i64,
}

/// Issues a proof for a session whose user has just authenticated.
pub fn issue(cipher: &Cipher, session: &Session, now: Timestamp) -> String {
    let claims = Claims { session: session.id.clone(), expires_at: now.seconds() + TTL_SECONDS };
    signed(cipher, PURPOSE, &claims)
}

/// Whether a request has a proof. An invalid proof is an error, so that a policy load does not create roles
/// and then withhold the API keys that the page expects.
pub fn verify(
    cipher: &Cipher,
    session: &Session,
    headers: &HeaderMap,
    now: Timestamp,
) -> Result<bool, ApiError> {
    let Some(proof) = headers.get(HEADER) else { return Ok(false) };
    let claims = proof.to_str().ok().and_then(|proof| verified::<Claims>(cipher, PURPOSE, proof));
    let is_valid = claims
        .is_some_and(|claims| claims.session == session.id && now.seconds() < claims.expires_at);
    if is_valid { Ok(true) } else { Err(ApiError::ReauthenticationRequired) }
}
