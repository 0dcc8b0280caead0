//! Converts the SSH keys of directory entries (`sshPublicKey`) for policy. Pure.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use conclave_domain::types::digest::{hex, sha256};

/// Limit of keys per user.
const KEYS_MAX: usize = 64;
/// Longest accepted line, in bytes: an RSA key of 16,384 bits.
const LINE_BYTES_MAX: usize = 4096;
/// Longest comment that becomes part of a key's name, in bytes.
const COMMENT_BYTES_MAX: usize = 64;
/// Part of the name of every key from a directory, before the digits of the key's digest.
const NAME_MARK: &str = "-ldap-";
/// Number of digits after the mark.
const DIGEST_DIGITS: usize = 16;
const KEY_TYPES: [&str; 7] = [
    "ssh-rsa",
    "ssh-ed25519",
    "ecdsa-sha2-nistp256",
    "ecdsa-sha2-nistp384",
    "ecdsa-sha2-nistp521",
    "sk-ssh-ed25519@openssh.com",
    "sk-ecdsa-sha2-nistp256@openssh.com",
];

/// The valid keys among some values, by name, each as a line of type, key and name; and why the
/// others were skipped.
///
/// A name consists of the comment, if that is one plain word, and digits of the key's digest. So
/// different keys have different names, and a key keeps its name.
pub(super) fn parse_keys(values: &[String]) -> (BTreeMap<String, String>, Vec<String>) {
    let (mut keys, mut skipped) = (BTreeMap::new(), Vec::new());
    for value in values {
        match parse_key(value) {
            Ok(_) if keys.len() == KEYS_MAX => {
                skipped.push(format!("a user can have at most {KEYS_MAX} keys"));
            }
            Ok((name, line)) => {
                keys.insert(name, line);
            }
            Err(reason) => skipped.push(reason.to_owned()),
        }
    }
    (keys, skipped)
}

/// Whether the key with this name came from a directory.
pub(super) fn is_from_directory(name: &str) -> bool {
    name.rsplit_once(NAME_MARK).is_some_and(|(word, digits)| {
        let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
        !word.is_empty() && digits.len() == DIGEST_DIGITS && digits.bytes().all(is_digit)
    })
}

fn parse_key(value: &str) -> Result<(String, String), &'static str> {
    if value.len() > LINE_BYTES_MAX {
        return Err("the key is too long");
    }
    let mut words = value.split_whitespace();
    let (Some(kind), Some(key)) = (words.next(), words.next()) else {
        return Err("expected a key type followed by key data");
    };
    if !KEY_TYPES.contains(&kind) {
        return Err("the value must begin with a key type, such as ssh-ed25519");
    }
    let bytes = STANDARD.decode(key).map_err(|_| "the key data is not valid base64")?;
    // The key starts with its type, and that with its length (RFC 4253, 6.6).
    let length = bytes.first_chunk().map(|length| u32::from_be_bytes(*length) as usize);
    let named = length.and_then(|length| bytes.get(4..)?.get(..length));
    if named != Some(kind.as_bytes()) {
        return Err("the key data does not match the key type");
    }
    let is_plain = |word: &&str| {
        let is_fit =
            |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-' | b'@');
        word.len() <= COMMENT_BYTES_MAX && word.bytes().all(is_fit) && !matches!(*word, "." | "..")
    };
    let word = match (words.next().filter(is_plain), words.next()) {
        (Some(word), None) => word,
        _ => "key",
    };
    let name = format!("{word}{NAME_MARK}{}", hex(&sha256(&bytes)[..DIGEST_DIGITS / 2]));
    let line = format!("{kind} {key} {name}");
    Ok((name, line))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(kind: &str, body: &[u8]) -> String {
        let length = u32::try_from(kind.len()).unwrap().to_be_bytes();
        format!("{kind} {}", STANDARD.encode([&length, kind.as_bytes(), body].concat()))
    }

    #[test]
    fn keys_get_unique_names_and_invalid_ones_are_reported() {
        let (ed, rsa) = (key("ssh-ed25519", b"one"), key("ssh-rsa", b"two"));
        let values = [
            format!("{ed} laptop"),
            format!("  {rsa}   ann at home  "),
            format!("{rsa} desk"),
            format!("{ed} a/b"),
            "ssh-rsa".to_owned(),
            format!("from=\"10.0.0.1\" {ed}"),
            "ssh-ed25519 ??? x".to_owned(),
            format!("ssh-rsa {} x", ed.split(' ').nth(1).unwrap()),
            format!("ssh-dss {} x", ed.split(' ').nth(1).unwrap()),
            "ssh-rsa AAAA x".to_owned(),
            format!("{ed} {}", "x".repeat(4096)),
        ];
        let (keys, others) = parse_keys(&values);
        let names: Vec<&str> = keys.keys().map(String::as_str).collect();
        let digits = |name: &str| name.rsplit_once(NAME_MARK).unwrap().1.to_owned();
        assert_eq!(names.len(), 4);
        for (name, word) in names.iter().zip(["desk", "key", "key", "laptop"]) {
            assert_eq!(name.rsplit_once(NAME_MARK).unwrap().0, word);
            assert!(is_from_directory(name), "{name}");
            assert!(keys[*name].ends_with(name) && keys[*name].split(' ').count() == 3);
        }
        assert_ne!(digits(names[1]), digits(names[2]), "of two keys");
        assert_ne!(digits(names[0]), digits(names[3]), "of two keys");
        let of_desk = names.iter().filter(|name| digits(name) == digits(names[0])).count();
        assert_eq!(of_desk, 2, "of one key");
        assert_eq!(others.len(), 7, "{others:?}");
        let many: Vec<String> = (0..70_u8).map(|at| key("ssh-ed25519", &[at])).collect();
        let (keys, others) = parse_keys(&many);
        assert_eq!((keys.len(), others.len()), (64, 6));
    }

    #[test]
    fn only_names_with_mark_and_digest_are_from_a_directory() {
        for name in [
            "laptop",
            "x-ldap-",
            "x-ldap-0123456789abcde",
            "-ldap-0123456789abcdef",
            "x-ldap-0123456789abcdeF",
        ] {
            assert!(!is_from_directory(name), "{name}");
        }
        assert!(is_from_directory("my-ldap-key-ldap-0123456789abcdef"));
    }
}
