//! Reads the parts of keys and the bodies of rows, and writes bodies.

use std::borrow::Cow;

use bincode::config::{Configuration, Limit, standard};
use conclave_domain::model::declare::key::{self, KeyPart};
use conclave_domain::model::records::MemberRole;
use conclave_domain::types::id::Id;
use serde::{Deserialize, Serialize};

use super::layout::Table;
use crate::error::StorageError;

/// Longest body read, so that damaged lengths cannot ask for memory.
const BODY_BYTES_MAX: usize = 64 << 20;

fn config()
-> Configuration<bincode::config::LittleEndian, bincode::config::Varint, Limit<BODY_BYTES_MAX>> {
    standard().with_limit::<BODY_BYTES_MAX>()
}

pub(super) fn put<T: Serialize>(out: &mut Vec<u8>, body: &T) -> Result<(), StorageError> {
    bincode::serde::encode_into_std_write(body, out, config())
        .map(drop)
        .map_err(|error| StorageError::corrupt("a row to be written", error.to_string()))
}

pub(super) struct Parser {
    pub(super) table: Table,
}

impl Parser {
    pub(super) fn damaged(&self, detail: impl std::fmt::Display) -> StorageError {
        StorageError::corrupt(format!("a row of table {:?}", self.table), format!("{detail}"))
    }

    pub(super) fn body<'a, T: Deserialize<'a>>(&self, bytes: &'a [u8]) -> Result<T, StorageError> {
        let (body, read) = bincode::serde::borrow_decode_from_slice(bytes, config())
            .map_err(|error| self.damaged(error))?;
        if read == bytes.len() { Ok(body) } else { Err(self.damaged("it has trailing bytes")) }
    }

    pub(super) fn text<'a>(&self, bytes: &'a [u8]) -> Result<&'a str, StorageError> {
        std::str::from_utf8(bytes).map_err(|error| self.damaged(error))
    }

    pub(super) fn id(&self, bytes: &[u8]) -> Result<Id, StorageError> {
        Id::parse_shared(self.text(bytes)?).map_err(|error| self.damaged(error))
    }

    pub(super) fn policy(&self, text: Option<Cow<'_, str>>) -> Result<Option<Id>, StorageError> {
        text.map(|text| self.id(text.as_bytes())).transpose()
    }

    pub(super) fn key<K: KeyPart>(&self, bytes: &[u8]) -> Result<K, StorageError> {
        key::decode(bytes).map_err(|error| self.damaged(error))
    }

    pub(super) fn member_role(&self, byte: u8) -> Result<MemberRole, StorageError> {
        match byte {
            1 => Ok(MemberRole::Voter),
            2 => Ok(MemberRole::Follower),
            _ => Err(self.damaged("its member role is unknown")),
        }
    }
}
