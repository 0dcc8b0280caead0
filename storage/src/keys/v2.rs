//! Version 2 of the rows: audit records in blocks, one for each append to the chain; versions of secrets
//! with their version number, because the key has only their slot; join tokens that are limited to
//! addresses; host factory tokens with a limited number of uses; and the credentials of users who are disabled
//! or have second factors.

use std::str::FromStr;

use conclave_domain::model::audit::{AuditBlock, AuditTexts};
use conclave_domain::model::effect::Row;
use conclave_domain::model::factor::Factor;
use conclave_domain::model::records::{
    Credential, Digest, Fingerprint, HostFactoryToken, JoinToken, Sealed, SecretVersion, Version,
};
use conclave_domain::types::time::Timestamp;
use serde::{Deserialize, Serialize};

use super::layout::{SecretPart, Table, secret_slot};
use super::parser::{Parser, put};
use super::v1::member_role_byte;
use crate::error::StorageError;

pub(super) const VERSION: u8 = 2;

#[derive(Serialize, Deserialize)]
struct AuditBlockV2<'a> {
    node: u64,
    sequence: u64,
    /// One after the other, 32 bytes each.
    #[serde(serialize_with = "as_bytes")]
    hashes: &'a [u8],
    /// As [`AuditTexts::as_bytes`].
    #[serde(serialize_with = "as_bytes")]
    texts: &'a [u8],
}

/// The same encoding as serde's default for a slice, which takes a call for each byte.
fn as_bytes<S: serde::Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_bytes(bytes)
}

#[derive(Serialize, Deserialize)]
struct SecretVersionV2 {
    version: u32,
    fingerprint: [u8; 16],
    expires_at: Option<i64>,
    created_at: i64,
}

#[derive(Serialize, Deserialize)]
struct BoundJoinTokenV2<'a> {
    name: &'a str,
    role: u8,
    expires_at: i64,
    cidr: Vec<String>,
}

#[derive(Serialize, Deserialize)]
struct LimitedHostFactoryTokenV2<'a> {
    factory: String,
    sealed: &'a [u8],
    cidr: Vec<String>,
    expires_at: i64,
    uses_left: u32,
}

#[derive(Serialize, Deserialize)]
struct CredentialV2<'a> {
    api_key: &'a [u8],
    api_key_digest: [u8; 32],
    rotated_at: i64,
    password_hash: Option<&'a str>,
    restricted_to: Vec<String>,
    disabled: bool,
    factors: Option<Box<[Factor]>>,
}

/// Whether rows of a table have a version 2.
pub(super) const fn has_table(table: Table) -> bool {
    matches!(
        table,
        Table::AuditBlock
            | Table::Credential
            | Table::Secret
            | Table::JoinToken
            | Table::HostFactoryToken
    )
}

/// Whether a row is written in this version. Tokens and credentials are only if version 1 cannot represent them, so that
/// older members can still read all others.
pub(super) fn is_written_as_v2(row: &Row) -> bool {
    if let Row::JoinToken(_, token) = row {
        return !token.cidr.is_empty();
    }
    if let Row::HostFactoryToken(_, token) = row {
        return token.uses_left.is_some();
    }
    if let Row::Credential(_, credential) = row {
        return credential.disabled || credential.factors.is_some();
    }
    matches!(row, Row::AuditBlock(..) | Row::SecretVersion(..) | Row::SecretValue(..))
}

/// Appends a row's body.
pub(super) fn put_body(out: &mut Vec<u8>, row: &Row) -> Result<(), StorageError> {
    if let Row::SecretValue(_, version, sealed) = row {
        out.extend_from_slice(&version.0.to_be_bytes());
        out.extend_from_slice(&sealed.0);
        Ok(())
    } else if let Row::SecretVersion(_, version, record) = row {
        let body = SecretVersionV2 {
            version: version.0,
            fingerprint: record.fingerprint.0,
            expires_at: record.expires_at.map(|at| at.0),
            created_at: record.created_at.0,
        };
        put(out, &body)
    } else if let Row::AuditBlock(_, AuditBlock { node, sequence, hashes, texts }) = row {
        let hashes: Vec<u8> = hashes.iter().flat_map(|hash| hash.0).collect();
        let (node, sequence) = (*node, *sequence);
        put(out, &AuditBlockV2 { node, sequence, hashes: &hashes, texts: texts.as_bytes() })
    } else if let Row::Credential(_, credential) = row {
        let body = CredentialV2 {
            api_key: &credential.api_key.0,
            api_key_digest: credential.api_key_digest.0,
            rotated_at: credential.rotated_at.0,
            password_hash: credential.password_hash.as_deref(),
            restricted_to: credential.restricted_to.iter().map(ToString::to_string).collect(),
            disabled: credential.disabled,
            factors: credential.factors.clone(),
        };
        put(out, &body)
    } else if let Row::JoinToken(_, token) = row {
        let body = BoundJoinTokenV2 {
            name: &token.name,
            role: member_role_byte(token.role),
            expires_at: token.expires_at.0,
            cidr: token.cidr.iter().map(ToString::to_string).collect(),
        };
        put(out, &body)
    } else if let Row::HostFactoryToken(_, token) = row
        && let Some(uses_left) = token.uses_left
    {
        let body = LimitedHostFactoryTokenV2 {
            factory: token.factory.to_string(),
            sealed: &token.sealed.0,
            cidr: token.cidr.iter().map(ToString::to_string).collect(),
            expires_at: token.expires_at.0,
            uses_left,
        };
        put(out, &body)
    } else {
        Err(StorageError::corrupt("a row to be written", "it has no version 2"))
    }
}

/// Reads a row from its key (after the table byte) and body.
pub(super) fn decode_row(parser: &Parser, key: &[u8], body: &[u8]) -> Result<Row, StorageError> {
    let table = parser.table;
    if table == Table::Secret {
        decode_secret(parser, key, body)
    } else if table == Table::Credential {
        decode_credential(parser, key, body)
    } else if table == Table::JoinToken {
        decode_join_token(parser, key, body)
    } else if table == Table::HostFactoryToken {
        decode_host_factory_token(parser, key, body)
    } else {
        decode_audit_block(parser, key, body)
    }
}

fn decode_credential(parser: &Parser, key: &[u8], body: &[u8]) -> Result<Row, StorageError> {
    let body: CredentialV2<'_> = parser.body(body)?;
    let credential = Credential {
        api_key: Sealed(body.api_key.to_vec()),
        api_key_digest: Digest(body.api_key_digest),
        rotated_at: Timestamp(body.rotated_at),
        password_hash: body.password_hash.map(str::to_owned),
        restricted_to: parse_ranges(parser, &body.restricted_to)?,
        disabled: body.disabled,
        factors: body.factors,
    };
    Ok(Row::Credential(parser.key(key)?, credential))
}

fn decode_join_token(parser: &Parser, key: &[u8], body: &[u8]) -> Result<Row, StorageError> {
    let BoundJoinTokenV2 { name, role, expires_at, cidr } = parser.body(body)?;
    let token = JoinToken {
        name: name.to_owned(),
        role: parser.member_role(role)?,
        expires_at: Timestamp(expires_at),
        cidr: parse_ranges(parser, &cidr)?,
    };
    Ok(Row::JoinToken(parser.key(key)?, token))
}

fn decode_host_factory_token(
    parser: &Parser,
    key: &[u8],
    body: &[u8],
) -> Result<Row, StorageError> {
    let body: LimitedHostFactoryTokenV2<'_> = parser.body(body)?;
    let token = HostFactoryToken {
        factory: parser.id(body.factory.as_bytes())?,
        sealed: Sealed(body.sealed.to_vec()),
        cidr: parse_ranges(parser, &body.cidr)?,
        expires_at: Timestamp(body.expires_at),
        uses_left: Some(body.uses_left),
    };
    Ok(Row::HostFactoryToken(parser.key(key)?, token))
}

fn parse_ranges<T: FromStr>(parser: &Parser, texts: &[String]) -> Result<Vec<T>, StorageError> {
    let ranges: Result<_, _> = texts.iter().map(|text| text.parse()).collect();
    ranges.map_err(|_no_range| parser.damaged("it contains an invalid address range"))
}

fn decode_audit_block(parser: &Parser, key: &[u8], body: &[u8]) -> Result<Row, StorageError> {
    let body: AuditBlockV2<'_> = parser.body(body)?;
    let texts = AuditTexts::from_bytes(body.texts.to_vec()).map_err(|bad| parser.damaged(bad))?;
    let (hashes, rest) = body.hashes.as_chunks::<32>();
    if !rest.is_empty() || hashes.len() != texts.len() {
        return Err(parser.damaged("the number of hashes does not match the number of records"));
    }
    let block = AuditBlock {
        node: body.node,
        sequence: body.sequence,
        hashes: hashes.iter().copied().map(Digest).collect(),
        texts,
    };
    Ok(Row::AuditBlock(parser.key(key)?, block))
}

fn decode_secret(parser: &Parser, key: &[u8], body: &[u8]) -> Result<Row, StorageError> {
    let (id, [slot, part]): (_, [u8; 2]) = parser.key(key)?;
    if part == SecretPart::Value as u8 {
        let (version, sealed) = split_secret_value(body)?;
        check_slot(parser, slot, version)?;
        Ok(Row::SecretValue(id, version, Sealed(sealed.to_vec())))
    } else if part == SecretPart::Record as u8 {
        let (version, record) = decode_secret_version(parser, slot, body)?;
        Ok(Row::SecretVersion(id, version, record))
    } else {
        Err(parser.damaged("its part is unknown"))
    }
}

pub(super) fn decode_secret_version(
    parser: &Parser,
    slot: u8,
    body: &[u8],
) -> Result<(Version, SecretVersion), StorageError> {
    let SecretVersionV2 { version, fingerprint, expires_at, created_at } = parser.body(body)?;
    check_slot(parser, slot, Version(version))?;
    let record = SecretVersion {
        fingerprint: Fingerprint(fingerprint),
        expires_at: expires_at.map(Timestamp),
        created_at: Timestamp(created_at),
    };
    Ok((Version(version), record))
}

fn check_slot(parser: &Parser, slot: u8, version: Version) -> Result<(), StorageError> {
    if secret_slot(version) == slot {
        return Ok(());
    }
    Err(parser.damaged("it is in the slot of another version"))
}

/// The version and the sealed bytes of a secret value.
pub(super) fn split_secret_value(body: &[u8]) -> Result<(Version, &[u8]), StorageError> {
    let (version, sealed) = body
        .split_first_chunk()
        .ok_or_else(|| StorageError::corrupt("a secret value", "it is truncated"))?;
    Ok((Version(u32::from_be_bytes(*version)), sealed))
}
