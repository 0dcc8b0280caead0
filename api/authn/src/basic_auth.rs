//! Reads the credentials of HTTP Basic authentication.

use conclave_api_core::request::context::RequestContext;
use conclave_api_core::wire::base64;
use zeroize::Zeroizing;

/// The login and password of `Authorization: Basic`, if there are any.
pub fn basic_credentials(call: &RequestContext) -> Option<(String, Zeroizing<Vec<u8>>)> {
    let header = call.authorization()?;
    let end = header.iter().position(u8::is_ascii_whitespace)?;
    let (scheme, encoded) = header.split_at(end);
    if !scheme.eq_ignore_ascii_case(b"basic") {
        return None;
    }
    let decoded = Zeroizing::new(base64::decode_lenient(encoded.trim_ascii())?);
    let colon = decoded.iter().position(|byte| *byte == b':')?;
    let login = std::str::from_utf8(&decoded[..colon]).ok()?;
    Some((login.to_owned(), Zeroizing::new(decoded[colon + 1..].to_vec())))
}
