//! The keys of the state database. The domain's table of rows declares them, except for those of secrets.
//!
//! The versions of a secret use [`SECRET_VERSIONS_KEPT`] slots in turn, so that a new version overwrites the oldest one
//! and no deletion is needed. Their key is `id NUL slot part`. [`super::migrated_row`] migrates the rows of version 1,
//! which have the declared keys.

use conclave_domain::model::declare::key::KeyWriter;
use conclave_domain::model::effect::{CaRowKey, RowKey};
use conclave_domain::model::pki::records::CertificateId;
use conclave_domain::model::records::{SECRET_VERSIONS_KEPT, Version};
pub use conclave_domain::model::tables::rows::Table;
use conclave_domain::types::id::ResourceId;

/// Appends the key of a row.
pub fn put_key(out: &mut Vec<u8>, key: &RowKey) {
    if let RowKey::SecretVersion(id, version) = key {
        secret_key(out, id, *version, SecretPart::Record);
    } else if let RowKey::SecretValue(id, version) = key {
        secret_key(out, id, *version, SecretPart::Value);
    } else {
        key.encode(out);
    }
}

/// The key of the row with the sealed value of a version of a secret. The row may hold another version
/// that uses the same slot.
pub fn secret_value_key(resource: &ResourceId, version: Version) -> Vec<u8> {
    let mut key = Vec::with_capacity(96);
    secret_key(&mut key, resource, version, SecretPart::Value);
    key
}

/// Whether a row is the sealed value of a secret.
pub(crate) fn is_secret_value_key(key: &[u8]) -> bool {
    key.first() == Some(&(Table::Secret as u8)) && key.last() == Some(&(SecretPart::Value as u8))
}

/// The resource with which the key of a resource, permission or secret begins, and the rest of that key.
pub(crate) fn split_resource(key: &[u8]) -> (&[u8], &[u8]) {
    let key = key.get(1..).unwrap_or_default();
    key.split_at(memchr::memchr(0, key).unwrap_or(key.len()))
}

/// The key of one entry's history.
pub(crate) fn history_key(index: u64) -> [u8; 9] {
    let mut key = [Table::History as u8; 9];
    key[1..].copy_from_slice(&index.to_be_bytes());
    key
}

/// The key of the audit block, page or segment that ends with record `last`.
pub(crate) fn audit_key(table: Table, last: u64) -> [u8; 9] {
    let mut key = [table as u8; 9];
    key[1..].copy_from_slice(&last.to_be_bytes());
    key
}

/// The content of a row of a secret's version; the last byte of its key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum SecretPart {
    Record = 0,
    Value = 1,
}

fn secret_key(out: &mut Vec<u8>, id: &ResourceId, version: Version, part: SecretPart) {
    KeyWriter::new(out, Table::Secret as u8).part(id).part(&[secret_slot(version), part as u8]);
}

/// The slot of a version among those that are kept.
pub(super) fn secret_slot(version: Version) -> u8 {
    const { assert!(SECRET_VERSIONS_KEPT <= u8::MAX as usize, "a slot is one byte") };
    let slots = u32::try_from(SECRET_VERSIONS_KEPT).unwrap_or(u32::MAX);
    u8::try_from(version.0 % slots).unwrap_or_default()
}

/// The key of the row with the DER of a certificate.
pub fn certificate_der_key(id: &CertificateId) -> Vec<u8> {
    let mut key = Vec::with_capacity(96);
    CaRowKey::CertificateDer(id.clone()).encode(&mut key);
    key
}
