//! Generates passwords that the common password policies of databases accept.

use zeroize::Zeroizing;

/// No character needs escaping in a URL or a shell. There are 64, so all are equally likely.
const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
/// Shorter passwords could be guessed.
pub const PASSWORD_CHARS_MIN: usize = 16;

/// A password with at least two uppercase letters, two lowercase letters, two digits and two symbols, which does not
/// start with a symbol. It has at least [`PASSWORD_CHARS_MIN`] characters.
///
/// Every version must get the same password from the same bytes, because databases hold passwords that are stored
/// nowhere else.
pub fn password_with_symbols(
    length: usize,
    mut next_byte: impl FnMut() -> u8,
) -> Zeroizing<String> {
    let length = length.max(PASSWORD_CHARS_MIN);
    loop {
        let mut password = Zeroizing::new(String::with_capacity(length));
        for _ in 0..length {
            password.push(char::from(ALPHABET[usize::from(next_byte()) % ALPHABET.len()]));
        }
        if satisfies_policies(&password) {
            return password;
        }
    }
}

fn satisfies_policies(password: &str) -> bool {
    let has_two = |class: fn(&u8) -> bool| password.bytes().filter(class).count() >= 2;
    // A command would take a leading hyphen for an option.
    password.starts_with(|first: char| first.is_ascii_alphanumeric())
        && has_two(u8::is_ascii_uppercase)
        && has_two(u8::is_ascii_lowercase)
        && has_two(u8::is_ascii_digit)
        && has_two(u8::is_ascii_punctuation)
}
