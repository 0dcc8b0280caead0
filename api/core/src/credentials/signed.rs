//! Values that every member can verify without storing them, because a key of the cluster authenticates them.
//!
//! Sessions, session keys and invitations are such values, so a follower can issue session keys without a leader. Each
//! contains a digest of its user's API key and password, and the log records only a logout.

use conclave_domain::model::records::Credential;
use conclave_domain::types::digest::hex;
use conclave_outbound::rehearsal;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::ports::Cipher;
use crate::wire::base64;

/// The cookies of release 0.1.0 have this purpose. `what` keeps the kinds of values apart.
const PURPOSE: &str = "console session";

/// A rehearsal has the keys of its original, which must not accept its cookies.
pub(crate) fn scoped(what: &str) -> String {
    if rehearsal::is_active() { format!("rehearsal {what}") } else { what.to_owned() }
}

/// A value that only the cluster can have written.
pub fn signed(cipher: &Cipher, what: &str, value: &impl Serialize) -> String {
    let text = serde_json::to_vec(value).unwrap_or_default();
    let tag = cipher.hmac_tag(PURPOSE, &[scoped(what).as_bytes(), &text]);
    format!("{}.{}", base64::encode_url(&text), base64::encode_url(&*tag))
}

/// The content of a value from [`signed`].
pub(crate) fn verified<T: DeserializeOwned>(cipher: &Cipher, what: &str, value: &str) -> Option<T> {
    let (text, tag) = value.split_once('.')?;
    let (text, tag) = (base64::decode_url(text)?, base64::decode_url(tag)?);
    let expected = cipher.hmac_tag(PURPOSE, &[scoped(what).as_bytes(), &text]);
    aws_lc_rs::constant_time::verify_slices_are_equal(&tag, &*expected).ok()?;
    serde_json::from_slice(&text).ok()
}

/// Changes with the API key and the password, and reveals neither.
pub(crate) fn credentials_digest(cipher: &Cipher, credential: &Credential) -> String {
    let password = credential.password_hash.as_deref().unwrap_or_default();
    let tag = cipher.hmac_tag(PURPOSE, &[&credential.api_key_digest.0, password.as_bytes()]);
    hex(&tag[..16])
}
