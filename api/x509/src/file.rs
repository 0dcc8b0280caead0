//! Reads files of certificates, private keys, CSRs and CRLs, as PEM, DER or PKCS #7.
//!
//! A file is read completely or refused. An item is recognized by its structure rather than by its PEM
//! label, because some tools use the label `CERTIFICATE` for PKCS #7.

use pkcs8::EncryptedPrivateKeyInfoRef;
use x509_parser::asn1_rs::{Any, Class, FromBer as _, Tag};
use x509_parser::prelude::{CertificateRevocationList, FromDer as _, X509CertificationRequest};
use zeroize::Zeroizing;

use crate::certificate::Certificate;
use crate::der::{fields, items};
use crate::pem::{self, Block, ReadError};
use crate::private_key::PrivateKey;

const SEQUENCE: u8 = 0x30;
const JAVA_KEYSTORE_MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];

const fn unsupported(format: &'static str, command: &'static str) -> ReadError {
    ReadError::Unsupported { format, command }
}

enum Key {
    Plain(Zeroizing<Vec<u8>>),
    Encrypted(Vec<u8>),
    TraditionallyEncrypted,
}

/// Everything that a file contains.
#[derive(Default)]
pub struct Contents {
    certificates: Vec<Certificate>,
    keys: Vec<Key>,
    csrs: Vec<Vec<u8>>,
    crls: Vec<Vec<u8>>,
}

/// The certificates of a file, in its order. A private key beside them is left out.
///
/// # Errors
/// If the file cannot be read completely, or contains no certificate.
pub fn certificates(bytes: &[u8]) -> Result<Vec<Certificate>, ReadError> {
    Contents::read(bytes)?.into_certificates()
}

/// The only private key of a file. Certificates beside it are left out.
///
/// # Errors
/// If the file cannot be read completely, or does not contain exactly one usable key.
pub fn private_key(bytes: &[u8]) -> Result<PrivateKey, ReadError> {
    Contents::read(bytes)?.private_key(None)
}

/// The certificates in a PEM text from the cluster's state. Earlier versions stored the operator's text
/// unchanged, so anything else in it is skipped.
pub fn stored_certificates(text: &str) -> Vec<Certificate> {
    let blocks = pem::readable_blocks(text, "CERTIFICATE");
    blocks.iter().filter_map(|der| Certificate::from_der(der).ok()).collect()
}

impl Contents {
    /// Reads a whole file.
    ///
    /// # Errors
    /// If any part of it is damaged or in an unsupported format.
    pub fn read(bytes: &[u8]) -> Result<Self, ReadError> {
        let mut contents = Self::default();
        if bytes.starts_with(&JAVA_KEYSTORE_MAGIC) {
            let command = "keytool -importkeystore -srckeystore FILE -destkeystore FILE.p12 && \
                           openssl pkcs12 -in FILE.p12 -nodes";
            return Err(unsupported("a Java keystore", command));
        }
        if is_der(bytes) {
            contents.add_all(bytes)?;
            return Ok(contents);
        }
        let text = pem::without_noise(bytes);
        if text.trim_ascii().is_empty() {
            return Err(ReadError::Empty);
        }
        let as_base64 = (!text.contains(&b'-')).then(|| pem::decode(&text)).flatten();
        if let Some(der) = as_base64.filter(|der| is_der(der) && split_item(der).is_some()) {
            contents.add_all(&der)?;
            return Ok(contents);
        }
        let blocks = pem::blocks(&text)?;
        if blocks.is_empty() {
            return Err(ReadError::Unrecognized);
        }
        for block in &blocks {
            contents.add_block(block)?;
        }
        Ok(contents)
    }

    /// Whether the file contains a private key, encrypted or not.
    pub fn has_private_key(&self) -> bool {
        !self.keys.is_empty()
    }

    /// The certificates, in the order of the file and without repetitions.
    ///
    /// # Errors
    /// If there is none, or the file also contains a CSR.
    pub fn into_certificates(self) -> Result<Vec<Certificate>, ReadError> {
        if self.certificates.is_empty() {
            return Err(self.missing("certificate"));
        }
        if !self.csrs.is_empty() {
            let text = "it contains a CSR among the certificates; remove the CSR";
            return Err(ReadError::Unexpected(text.to_owned()));
        }
        Ok(self.certificates)
    }

    /// The only private key. `password` decrypts a key in PKCS #8.
    ///
    /// # Errors
    /// If there is not exactly one key, or it cannot be decrypted or used.
    pub fn private_key(&self, password: Option<&str>) -> Result<PrivateKey, ReadError> {
        match self.keys.as_slice() {
            [] => Err(self.missing("private key")),
            [Key::Plain(der)] => PrivateKey::from_der(der),
            [Key::Encrypted(der)] => {
                let password = password.ok_or(ReadError::Encrypted)?;
                let key = EncryptedPrivateKeyInfoRef::try_from(der.as_slice());
                let key = key.and_then(|key| key.decrypt(password));
                PrivateKey::from_der(key.map_err(|_| ReadError::WrongPassword)?.as_bytes())
            }
            [Key::TraditionallyEncrypted] => Err(unsupported(
                "a private key that is encrypted in OpenSSL's traditional format",
                "openssl pkcs8 -topk8 -nocrypt -in FILE",
            )),
            keys => Err(several(keys.len(), "private keys")),
        }
    }

    /// The only CSR, as DER.
    pub(crate) fn into_csr(mut self) -> Result<Vec<u8>, ReadError> {
        match self.csrs.len() {
            0 => Err(self.missing("CSR")),
            1 => Ok(self.csrs.remove(0)),
            count => Err(several(count, "CSRs")),
        }
    }

    /// The CRLs, as DER.
    ///
    /// # Errors
    /// If there is none.
    pub fn into_crls(self) -> Result<Vec<Vec<u8>>, ReadError> {
        if self.crls.is_empty() { Err(self.missing("CRL")) } else { Ok(self.crls) }
    }

    fn missing(&self, wanted: &str) -> ReadError {
        let found = [
            (self.certificates.len(), "a certificate"),
            (self.keys.len(), "a private key"),
            (self.csrs.len(), "a CSR"),
            (self.crls.len(), "a CRL"),
        ];
        let found: Vec<&str> =
            found.iter().filter(|(count, _)| *count > 0).map(|(_, name)| *name).collect();
        let instead = if found.is_empty() {
            String::new()
        } else {
            format!(", only {}", found.join(" and "))
        };
        ReadError::Unexpected(format!("it contains no {wanted}{instead}"))
    }

    fn add_block(&mut self, block: &Block) -> Result<(), ReadError> {
        match (block.label.as_str(), &block.der) {
            ("EC PARAMETERS" | "DH PARAMETERS", _) => {}
            ("TRUSTED CERTIFICATE", _) => {
                return Err(unsupported(
                    "a certificate with OpenSSL trust settings",
                    "openssl x509 -in FILE",
                ));
            }
            ("OPENSSH PRIVATE KEY", _) => {
                return Err(unsupported(
                    "an OpenSSH private key",
                    "ssh-keygen -p -m PKCS8 -f FILE",
                ));
            }
            (_, None) => self.keys.push(Key::TraditionallyEncrypted),
            (label, Some(der)) if der.is_empty() => {
                return Err(ReadError::Damaged(format!("a PEM block ({label}) is empty")));
            }
            (_, Some(der)) => self.add_all(der)?,
        }
        Ok(())
    }

    /// Adds consecutive DER items.
    fn add_all(&mut self, mut der: &[u8]) -> Result<(), ReadError> {
        while !der.trim_ascii_start().is_empty() {
            let (item, rest) = split_item(der.trim_ascii_start()).ok_or_else(truncated)?;
            self.add(item)?;
            der = rest;
        }
        Ok(())
    }

    fn add(&mut self, der: &[u8]) -> Result<(), ReadError> {
        let fields = fields(der).ok_or_else(truncated)?;
        let tags: Vec<Tag> = fields.iter().map(|(field, _)| field.tag()).collect();
        match tags.as_slice() {
            [Tag::Sequence, Tag::Sequence, Tag::BitString] => self.add_signed(der)?,
            [Tag::Oid, _] => self.add_pkcs7(fields[1].0.data)?,
            [Tag::Sequence, Tag::OctetString] => self.keys.push(Key::Encrypted(der.to_vec())),
            [Tag::Sequence, Tag::BitString] => {
                return Err(ReadError::Unexpected(
                    "it contains a public key, which cannot be used here".to_owned(),
                ));
            }
            [Tag::Integer, Tag::Sequence] | [Tag::Integer, Tag::Sequence, Tag::Sequence] => {
                return Err(unsupported("a PKCS #12 file", "openssl pkcs12 -in FILE -nodes"));
            }
            [Tag::Integer, _, ..] => self.keys.push(Key::Plain(Zeroizing::new(der.to_vec()))),
            _ => return Err(ReadError::Damaged("it contains data of an unknown type".to_owned())),
        }
        Ok(())
    }

    fn add_signed(&mut self, der: &[u8]) -> Result<(), ReadError> {
        match Certificate::from_der(der) {
            Ok(certificate) if self.certificates.contains(&certificate) => {}
            Ok(certificate) => self.certificates.push(certificate),
            Err(_) if X509CertificationRequest::from_der(der).is_ok() => {
                self.csrs.push(der.to_vec());
            }
            Err(_) if CertificateRevocationList::from_der(der).is_ok() => {
                self.crls.push(der.to_vec());
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Adds the certificates and CRLs of a `SignedData` structure (RFC 2315, section 9.1).
    fn add_pkcs7(&mut self, signed_data: &[u8]) -> Result<(), ReadError> {
        let fields = fields(signed_data).ok_or_else(truncated)?;
        for (field, _) in fields.iter().filter(|(field, _)| field.class() == Class::ContextSpecific)
        {
            for (_, der) in items(field.data).ok_or_else(truncated)? {
                self.add_signed(der)?;
            }
        }
        Ok(())
    }
}

/// Text may also begin with `0`, but no ASCII character is the length byte of a long sequence.
fn is_der(bytes: &[u8]) -> bool {
    let is_short_item = || split_item(bytes).is_some_and(|(_, rest)| rest.trim_ascii().is_empty());
    matches!(bytes, [SEQUENCE, length, next, ..] if *length >= 0x80 || *next == 0x02 && is_short_item())
}

fn split_item(der: &[u8]) -> Option<(&[u8], &[u8])> {
    let (rest, _) = Any::from_ber(der).ok()?;
    Some(der.split_at(der.len() - rest.len()))
}

fn truncated() -> ReadError {
    ReadError::Damaged("it contains truncated or damaged DER data".to_owned())
}

fn several(count: usize, what: &str) -> ReadError {
    ReadError::Unexpected(format!("it contains {count} {what}; keep only one"))
}
