//! Recognizes the API keys that Conjur and Conclave generate.

/// Crockford's base 32 alphabet, in lower case.
pub const CROCKFORD: &[u8; 32] = b"0123456789abcdefghjkmnpqrstvwxyz";

/// What [`is_generated_api_key`] requires, for messages.
pub const REQUIREMENT: &str =
    "45 to 56 random digits and lowercase letters other than i, l, o and u";

/// A generated key fails each of these tests about once in a billion.
const DISTINCT_CHARS_MIN: usize = 16;
const REPEATED_CHARS: usize = 8;

/// Whether a text has the form of an API key or a host factory token. A hexadecimal one is far more likely to be a
/// generated password.
pub fn looks_like_api_key(text: &[u8]) -> bool {
    (45..=56).contains(&text.len())
        && text.iter().all(|byte| CROCKFORD.contains(byte))
        && !text.iter().all(u8::is_ascii_hexdigit)
}

/// Whether a text has that form, and none of the patterns of a key that a person has made up.
pub fn is_generated_api_key(text: &[u8]) -> bool {
    let parts = || text.windows(REPEATED_CHARS);
    looks_like_api_key(text)
        && CROCKFORD.iter().filter(|byte| text.contains(byte)).count() >= DISTINCT_CHARS_MIN
        && parts().enumerate().all(|(at, part)| parts().skip(at + 1).all(|later| later != part))
}
