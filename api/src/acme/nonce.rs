//! Nonces: a random value with its end, and a MAC by a key that all nodes have. So each node accepts those
//! of the others, also after a change of leader. The log refuses a second change with the same one.

use conclave_api_core::credentials::random::fill_random;
use conclave_api_core::error::ApiError;
use conclave_api_core::ports::Cipher;
use conclave_api_core::wire::base64;
use conclave_domain::model::pki::acme::command::Nonce;
use conclave_domain::types::time::Timestamp;

/// How long a nonce is good.
const LIFE_SECONDS: i64 = 3600;
const PURPOSE: &str = "acme nonce";
const MAC_BYTES: usize = 16;

/// A new nonce.
pub(crate) fn create(cipher: &Cipher, now: Timestamp) -> Result<String, ApiError> {
    let mut value = [0; 16];
    fill_random(&mut value)?;
    let end = u32::try_from(now.seconds() + LIFE_SECONDS).unwrap_or(u32::MAX);
    value[12..].copy_from_slice(&end.to_be_bytes());
    let mac = cipher.hmac_tag(PURPOSE, &[&value]);
    Ok(base64::encode_url(&[&value[..], &mac[..MAC_BYTES]].concat()))
}

/// Reads a nonce of any node; `None` if it is invalid or has ended.
pub(crate) fn check(cipher: &Cipher, text: &str, now: Timestamp) -> Option<Nonce> {
    let bytes = base64::decode_url(text)?;
    let (value, mac) = bytes.split_at_checked(16)?;
    let value: [u8; 16] = value.try_into().ok()?;
    let expected = cipher.hmac_tag(PURPOSE, &[&value]);
    let is_right = mac.len() == MAC_BYTES
        && aws_lc_rs::constant_time::verify_slices_are_equal(mac, &expected[..MAC_BYTES]).is_ok();
    Some(Nonce::new(value)).filter(|nonce| is_right && now < nonce.expires_at)
}
