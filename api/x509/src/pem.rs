//! Reads and writes the PEM encoding (RFC 7468).
//!
//! The reader accepts any line ends, indentation and byte-order marks, and ignores explanatory text
//! between blocks. It never skips a damaged block.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use zeroize::Zeroizing;

const LINE_CHARS: usize = 64;
const DASHES: &[u8] = b"-----";
const BEGIN: &[u8] = b"-----BEGIN ";
const LABEL_CHARS_MAX: usize = 64;
/// Byte sequences without meaning: the byte-order marks, a no-break space, and the zero bytes of UTF-16.
const NOISE: [&[u8]; 5] = [b"\xef\xbb\xbf", b"\xff\xfe", b"\xfe\xff", b"\xc2\xa0", b"\0"];
const DECODER: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// Why a file cannot be read. The message never quotes the file, which may contain a private key.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// The file is empty, or contains only white space.
    #[error("it is empty")]
    Empty,
    /// The file is in no known format.
    #[error("it is not PEM or DER (no PEM-encoded data found)")]
    Unrecognized,
    /// A part of the file is damaged.
    #[error("{0}; export the file again")]
    Damaged(String),
    /// The format is known, but not supported.
    #[error("it is {format}, which is not supported; convert it with `{command}`")]
    Unsupported {
        /// The name of the format.
        format: &'static str,
        /// A command that converts it.
        command: &'static str,
    },
    /// The file is readable, but does not contain what is needed.
    #[error("{0}")]
    Unexpected(String),
    /// The private key is encrypted, and no password was given.
    #[error("the private key is encrypted; decrypt it with `openssl pkey -in FILE`")]
    Encrypted,
    /// The password does not decrypt the private key.
    #[error("the password of the private key is wrong, or its encryption is not supported")]
    WrongPassword,
}

/// A block with this label.
pub fn encode(label: &str, der: &[u8]) -> String {
    std::mem::take(&mut *encode_secret(label, der))
}

/// As [`encode`], and leaves no copy of the data in memory.
pub fn encode_secret(label: &str, der: &[u8]) -> Zeroizing<String> {
    let body = Zeroizing::new(STANDARD.encode(der));
    let capacity = body.len() + body.len() / LINE_CHARS + 2 * label.len() + 40;
    let mut text = Zeroizing::new(String::with_capacity(capacity));
    text.extend(["-----BEGIN ", label, "-----\n"]);
    for start in (0..body.len()).step_by(LINE_CHARS) {
        text.extend([&body[start..body.len().min(start + LINE_CHARS)], "\n"]);
    }
    text.extend(["-----END ", label, "-----\n"]);
    text
}

/// A block of a PEM file.
pub(crate) struct Block {
    pub(crate) label: String,
    /// `None` if the block has the headers of OpenSSL's traditional encryption.
    pub(crate) der: Option<Zeroizing<Vec<u8>>>,
}

/// A copy of the text without [`NOISE`].
pub(crate) fn without_noise(mut bytes: &[u8]) -> Zeroizing<Vec<u8>> {
    if bytes.is_ascii() && !bytes.contains(&0) {
        return Zeroizing::new(bytes.to_vec());
    }
    let mut text = Zeroizing::new(Vec::with_capacity(bytes.len()));
    while let Some((first, rest)) = bytes.split_first() {
        let skipped = NOISE.iter().find_map(|noise| bytes.strip_prefix(*noise));
        if skipped.is_none() {
            text.push(*first);
        }
        bytes = skipped.unwrap_or(rest);
    }
    text
}

/// The blocks of a text that has passed through [`without_noise`].
pub(crate) fn blocks(mut text: &[u8]) -> Result<Vec<Block>, ReadError> {
    let mut blocks = Vec::new();
    while let Some((before, rest)) = split_once(text, BEGIN) {
        let number = blocks.len() + 1;
        check_outside(before, number - 1)?;
        let damaged = |what: &str| ReadError::Damaged(format!("PEM block {number} {what}"));
        let (label, rest) = split_once(rest, DASHES)
            .and_then(|(label, rest)| Some((parse_label(label)?, rest)))
            .ok_or_else(|| damaged("has an invalid BEGIN line"))?;
        let (body, rest) = split_once(rest, DASHES)
            .and_then(|(body, rest)| {
                Some((body, rest.strip_prefix(format!("END {label}-----").as_bytes())?))
            })
            .ok_or_else(|| damaged(&format!("({label}) has no END line")))?;
        let der = if split_once(body, b"Proc-Type:").is_some() {
            None
        } else {
            Some(decode(body).ok_or_else(|| damaged(&format!("({label}) is not valid base64")))?)
        };
        blocks.push(Block { label: label.to_owned(), der });
        text = rest;
    }
    check_outside(text, blocks.len())?;
    Ok(blocks)
}

/// The contents of the readable blocks with this label. Everything else is skipped.
pub(crate) fn readable_blocks(text: &str, label: &str) -> Vec<Zeroizing<Vec<u8>>> {
    let (begin, end) = (format!("-----BEGIN {label}-----"), format!("-----END {label}-----"));
    let bodies = text.split(&begin).skip(1).filter_map(|rest| rest.split_once(&end));
    bodies.filter_map(|(body, _)| decode(body.as_bytes())).collect()
}

/// Decodes base64 with any white space.
pub(crate) fn decode(text: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
    let mut compact = Zeroizing::new(Vec::with_capacity(text.len()));
    text.split(u8::is_ascii_whitespace).for_each(|line| compact.extend_from_slice(line));
    let mut der = Zeroizing::new(Vec::with_capacity(compact.len() + 3));
    DECODER.decode_vec(&*compact, &mut der).ok().map(|()| der)
}

fn parse_label(label: &[u8]) -> Option<&str> {
    let is_valid =
        |byte: &u8| byte.is_ascii_uppercase() || byte.is_ascii_digit() || b" #".contains(byte);
    let is_label = (1..=LABEL_CHARS_MAX).contains(&label.len()) && label.iter().all(is_valid);
    std::str::from_utf8(label).ok().filter(|_| is_label)
}

/// Refuses text between blocks that is evidently the rest of a block, or binary data.
fn check_outside(text: &[u8], blocks_before: usize) -> Result<(), ReadError> {
    const MARKERS: [&[u8]; 6] = [
        b"--B",
        b"--END",
        b"BEGIN CERTIFICATE",
        b"END CERTIFICATE",
        b"PRIVATE KEY-",
        b"CERTIFICATE-",
    ];
    let is_base64 = |word: &[u8]| {
        word.len() >= 60
            && word.iter().all(|byte| byte.is_ascii_alphanumeric() || b"+/=".contains(byte))
            && !word.iter().all(u8::is_ascii_hexdigit)
    };
    let is_damaged = MARKERS.iter().any(|marker| split_once(text, marker).is_some())
        || text.split(|byte| matches!(byte, b'\n' | b'\r')).map(<[u8]>::trim_ascii).any(is_base64);
    // Control-Z ends a text file that was joined with the `copy` command of Windows.
    let is_binary =
        text.iter().any(|byte| *byte < b' ' && !byte.is_ascii_whitespace() && *byte != 0x1a);
    let place = match blocks_before {
        0 => "at its start".to_owned(),
        number => format!("after PEM block {number}"),
    };
    if is_damaged {
        Err(ReadError::Damaged(format!("it has an incomplete PEM block {place}")))
    } else if is_binary {
        Err(ReadError::Damaged(format!("it has unreadable binary data {place}")))
    } else {
        Ok(())
    }
}

fn split_once<'a>(text: &'a [u8], separator: &[u8]) -> Option<(&'a [u8], &'a [u8])> {
    let at = text.windows(separator.len()).position(|window| window == separator)?;
    Some((&text[..at], &text[at + separator.len()..]))
}
