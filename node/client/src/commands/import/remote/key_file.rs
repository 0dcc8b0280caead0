//! Parses the file of existing API keys. Each line has a full role ID and a key, separated by spaces or a tab.
//!
//! Errors never quote the file, because any part of a malformed line can be a key.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::Path;

use aws_lc_rs::digest::{SHA256, digest};
use conclave_api_types::api_key_form::{REQUIREMENT, is_generated_api_key};
use conclave_api_types::field::SecretText;
use conclave_common::exit::{Exit, Failure};

use super::contents::LocalId;
use crate::terminal::input;

pub(super) struct KeyFile {
    name: String,
    pub(super) entries: Vec<KeyEntry>,
}

pub(super) struct KeyEntry {
    pub(super) line: usize,
    /// It must not be printed until it is known to be a role of the source.
    pub(super) role: LocalId,
    pub(super) key: SecretText,
}

impl KeyFile {
    /// `account` is that of the source.
    pub(super) fn read(path: &Path, account: &str) -> Result<Self, Failure> {
        Self::parse(path, &input::read_bytes(path)?, account)
    }

    fn parse(path: &Path, bytes: &[u8], account: &str) -> Result<Self, Failure> {
        let text = input::decode_secret_text(path, bytes)?;
        let mut file = Self { name: input::name(path), entries: Vec::new() };
        let (mut roles, mut keys) = (BTreeMap::new(), BTreeMap::new());
        for (line, text) in (1..).zip(text.lines().map(str::trim)) {
            if text.is_empty() || text.starts_with('#') {
                continue;
            }
            let (role, key) = parse_line(text, account).map_err(|why| file.error_at(line, why))?;
            if let Some(first) = roles.insert(role.clone(), line) {
                let why = format!("line {first} has the same role; remove one of them");
                return Err(file.error_at(line, why));
            }
            if let Some(first) =
                keys.insert(digest(&SHA256, key.as_bytes()).as_ref().to_vec(), line)
            {
                let why = format!("line {first} has the same key; export the keys again");
                return Err(file.error_at(line, why));
            }
            file.entries.push(KeyEntry { line, role, key: key.to_owned().into() });
        }
        if file.entries.is_empty() {
            return Err(file.error_at(1, "the file contains no API keys; export the keys again"));
        }
        Ok(file)
    }

    pub(super) fn error_at(&self, line: usize, why: impl Display) -> Failure {
        Failure::new(Exit::Configuration, format!("{}:{line}: {why}", self.name))
    }
}

/// The roles and keys in a file, or the error message, for the fuzz targets in `node/fuzz`.
pub fn key_file_entries(bytes: &[u8], account: &str) -> Result<Vec<(String, String)>, String> {
    let file = KeyFile::parse(Path::new("keys"), bytes, account).map_err(|why| why.message)?;
    Ok(file.entries.iter().map(|one| (one.role.to_string(), one.key.0.to_string())).collect())
}

/// An ID can contain spaces, so the key is the last field.
fn parse_line<'a>(text: &'a str, account: &str) -> Result<(LocalId, &'a str), String> {
    if text.contains('\r') {
        return Err("a line ends with CR alone; save the file with LF or CRLF".to_owned());
    }
    let fields = text.rsplit_once([' ', '\t']);
    let fields = fields.map(|(role, key)| (LocalId::parse(role.trim_end(), account), key));
    let Some((role, key)) = fields.filter(|(role, _)| role.has_api_key()) else {
        return Err(format!(
            "expected a role and then its API key, separated by a space, as in \
             `{account}:host:ID KEY` or `{account}:user:ID KEY`; if the account differs, check \
             --source-account"
        ));
    };
    if !is_generated_api_key(key.as_bytes()) {
        return Err(format!(
            "the last field is not an API key from Conjur, which has {REQUIREMENT}; export the key \
             again, or remove the line"
        ));
    }
    Ok((role, key))
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: &str = "2k8x4vq1m7e9tbd3r5wz6hn0c1jy8gpa2f4s9dx3t7qm5bv1e6kw0r";
    const B: &str = "1w5rj0c3zp8ya6g2nh4tq9m1ds7xk3fb0v2e8cj5r1t6wy4pz9ng3h";

    fn parse(bytes: &[u8]) -> Result<KeyFile, Failure> {
        KeyFile::parse(Path::new("keys"), bytes, "acme")
    }

    #[test]
    fn encodings_line_endings_and_blank_lines_make_no_difference() {
        let plain = format!("acme:host:my app/ü {A}\n\n# Users\n  acme:user:bob@team \t{B} \n");
        let windows = format!("\u{feff}{}", plain.replace('\n', "\r\n"));
        for bytes in [
            plain.clone().into_bytes(),
            plain.trim_end().as_bytes().to_vec(),
            windows.clone().into_bytes(),
            windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            windows.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        ] {
            let entries = parse(&bytes).unwrap().entries;
            let found: Vec<_> = entries
                .iter()
                .map(|one| format!("{} {} {}", one.line, one.role, one.key.0.as_str()))
                .collect();
            assert_eq!(found, [format!("1 host:my app/ü {A}"), format!("4 user:bob@team {B}")]);
        }
    }

    #[test]
    fn malformed_line_is_refused_with_its_number_and_without_its_contents() {
        let mut lines = [
            format!("{B} acme:host:db"),
            B.to_owned(),
            "acme:host:db".to_owned(),
            "acme:host:db ".to_owned(),
            format!("acme:host:db,{B}"),
            format!("acme:host:db {B} note"),
            format!("acme:host:db \"{B}\""),
            format!("acme:host:db {A}\racme:host:other {B}"),
            format!("host/db {B}"),
            format!("other:host:db {B}"),
            format!("acme:group:db {B}"),
            format!("acme:host:web {B}"),
            format!("acme:host:db {A}"),
            format!("acme:host:db {}", &B[..44]),
            format!("acme:host:db {B}{B}"),
            format!("acme:host:db {}", B.to_uppercase()),
            format!("acme:host:db {}", "z".repeat(52)),
            format!("acme:host:db {}", B[..26].repeat(2)),
        ]
        .map(String::into_bytes)
        .to_vec();
        lines.push([b"acme:host:db ", B.as_bytes(), b"\xff"].concat());
        for (number, line) in lines.iter().enumerate() {
            let bytes = [format!("acme:host:web {A}\n\n").as_bytes(), line].concat();
            let Failure { exit, message } = parse(&bytes).err().unwrap();
            assert!(exit == Exit::Configuration && message.starts_with("keys:3: "), "{number}");
            let message = message.to_lowercase();
            assert!(!message.contains(&A[..8]) && !message.contains(&B[..8]), "{number}");
        }
        assert!(parse(b"\n# Nothing\n").is_err());
    }
}
