//! Referrals, with which a page at a read-only follower repeats a refused write at the voters.
//!
//! A browser sends the session cookie only to the host that has set it. A referral stands in for it, for one method and
//! URL and for a short time. Only a page of the console can obtain one, so the voters accept it from any origin.

use conclave_domain::types::digest::{hex, sha256};
use http::{HeaderName, HeaderValue};
use serde::{Deserialize, Serialize};

use crate::console::session::Session;
use crate::credentials::signed::{signed, verified};
use crate::ports::Cipher;
use crate::request::context::RequestContext;

/// The header with a referral, in the follower's response and in the request to the voters.
pub const HEADER: HeaderName = HeaderName::from_static("x-conclave-referral");
/// Twice the clock offset that health tolerates.
const TTL_SECONDS: u64 = 60;
const PURPOSE: &str = "referral";

#[derive(Serialize, Deserialize)]
struct Claims {
    session: Session,
    request: String,
    issued_at: i64,
}

/// Issues a referral for a request of this session.
pub fn issue(cipher: &Cipher, session: Session, call: &RequestContext) -> Option<HeaderValue> {
    let claims = Claims { session, request: digest(call), issued_at: call.now.seconds() };
    HeaderValue::try_from(signed(cipher, PURPOSE, &claims)).ok()
}

/// The session of a request's referral, if that is valid for the request.
pub fn verify(cipher: &Cipher, call: &RequestContext) -> Option<Session> {
    let claims: Claims = verified(cipher, PURPOSE, call.headers.get(HEADER)?.to_str().ok()?)?;
    let is_recent = call.now.seconds().abs_diff(claims.issued_at) < TTL_SECONDS;
    (is_recent && claims.request == digest(call)).then_some(claims.session)
}

fn digest(call: &RequestContext) -> String {
    hex(&sha256(
        format!("{} {} {}", call.method, call.path, call.query.canonical_text()).as_bytes(),
    ))
}
