//! The history: the events of each log entry, in the state database. Secret values are not in it.
//!
//! Otherwise the history would keep values longer than the state, which has only their last twenty versions.

use conclave_domain::model::command::{Actor, Envelope};
use conclave_domain::model::event::{self, Event};
use conclave_domain::model::records::RequestId;
use conclave_domain::types::id::RoleId;
use conclave_domain::types::time::Timestamp;

use crate::error::StorageError;
use crate::util::encoding::{Reader, len_u32, put_bytes, put_checksum, verify_checksum};

const VERSION: u8 = 1;
const WHAT: &str = "a history entry";

/// The events of one log entry, as stored in the history.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HistoryEntry {
    /// The entry's index.
    pub index: u64,
    /// The time of the request.
    pub at: Timestamp,
    /// The role that sent the request; `None` for a node.
    pub role: Option<RoleId>,
    /// The id of the request.
    pub request_id: RequestId,
    /// The address of the client.
    pub client_ip: String,
    /// The events in order, without secret values.
    pub events: Vec<Event>,
}

// version | at (i64) | request id (16) | role (text, empty for a node) | client address (text)
// | count (u32) | events | crc32c
pub(super) fn encode_history(envelope: &Envelope, events: &[&Event]) -> Vec<u8> {
    let mut out = Vec::with_capacity(256);
    out.push(VERSION);
    out.extend_from_slice(&envelope.at.0.to_be_bytes());
    out.extend_from_slice(&envelope.request_id.0);
    match &envelope.actor {
        Actor::Role(role) => put_bytes(&mut out, role.to_text().as_bytes()),
        Actor::Node => put_bytes(&mut out, &[]),
    }
    put_bytes(&mut out, envelope.client_ip.as_bytes());
    out.extend_from_slice(&len_u32(events.len()).to_be_bytes());
    for event in events {
        put_bytes(&mut out, &event::codec::encode(event));
    }
    put_checksum(&mut out);
    out
}

/// Changes the time of an encoded entry. Its checksum is adjusted without reading the events.
pub(super) fn redate_history(value: &mut [u8], at: Timestamp) {
    let Some((head, rest)) = value.split_first_chunk_mut::<9>() else { return };
    let Some((events, sum)) = rest.split_last_chunk_mut::<4>() else { return };
    let old = crc32c::crc32c(head);
    head[1..].copy_from_slice(&at.0.to_be_bytes());
    let difference = old ^ crc32c::crc32c(head);
    *sum = crc32c::crc32c_combine(difference, u32::from_be_bytes(*sum), events.len()).to_be_bytes();
}

/// The index of a history entry and the time of its request.
pub(super) fn decode_history_head(
    key: &[u8],
    value: &[u8],
) -> Result<(u64, Timestamp), StorageError> {
    let (mut key, mut value) = (Reader::new(key, WHAT), Reader::new(value, WHAT));
    key.u8()?;
    value.version(VERSION)?;
    Ok((key.u64()?, Timestamp(i64::from_be_bytes(value.array()?))))
}

pub(super) fn decode_history(key: &[u8], value: &[u8]) -> Result<HistoryEntry, StorageError> {
    let damaged = |detail: String| StorageError::corrupt(WHAT, detail);
    let text = |bytes: &[u8]| {
        String::from_utf8(bytes.to_vec()).map_err(|error| damaged(error.to_string()))
    };
    let mut key = Reader::new(key, WHAT);
    key.u8()?;
    let index = key.u64()?;
    let mut reader = Reader::new(verify_checksum(value, WHAT)?, WHAT);
    reader.version(VERSION)?;
    let at = Timestamp(i64::from_be_bytes(reader.array()?));
    let request_id = RequestId(reader.array()?);
    let role = match reader.bytes()? {
        [] => None,
        bytes => {
            let id = RoleId::parse(&text(bytes)?, None);
            Some(id.map_err(|error| damaged(error.to_string()))?)
        }
    };
    let client_ip = text(reader.bytes()?)?;
    let mut events = Vec::new();
    for _ in 0..reader.u32()? {
        let event = event::codec::decode(reader.bytes()?);
        events.push(event.map_err(|error| damaged(error.to_string()))?);
    }
    reader.expect_end()?;
    Ok(HistoryEntry { index, at, role, request_id, client_ip, events })
}

#[cfg(test)]
mod tests {
    use conclave_domain::model::command::Command;
    use conclave_domain::types::id::AccountName;

    use super::*;
    use crate::keys;
    use crate::util::encoding::hex;

    #[test]
    fn history_encoding_is_stable() {
        let account = AccountName::new("acme").unwrap();
        let admin = RoleId::from_login(&account, "admin").unwrap();
        let envelope = Envelope {
            request_id: RequestId([9; 16]),
            actor: Actor::Role(admin.clone()),
            at: Timestamp(1_700_000_000_123),
            client_ip: "192.0.2.1".to_owned(),
            body: Command::RemoveMemberNode { node: 7 },
        };
        let events = [Event::MemberRemoved { node: 7 }];
        let value = encode_history(&envelope, &[&events[0]]);
        // The encoding of the event is tested in the domain crate.
        let event = event::codec::encode(&events[0]);
        let head = "010000018bcfe5687b090909090909090909090909090909090000000f\
                    61636d653a757365723a61646d696e000000093139322e302e322e3100000001";
        assert!(hex(&value).starts_with(head), "{}", hex(&value));
        assert_eq!(value.len(), head.len() / 2 + 4 + event.len() + 4);
        assert_eq!(value[head.len() / 2 + 4..value.len() - 4], event);
        let read = decode_history(&keys::history_key(258), &value).unwrap();
        assert_eq!((read.index, read.at), (258, envelope.at));
        assert_eq!((read.role, read.client_ip), (Some(admin), envelope.client_ip.clone()));
        assert_eq!(read.events, events);
        let (mut redated, at) = (value.clone(), Timestamp(5));
        redate_history(&mut redated, at);
        assert_eq!(redated, encode_history(&Envelope { at, ..envelope }, &[&events[0]]));
        for len in 0..value.len() {
            assert!(decode_history(&keys::history_key(258), &value[..len]).is_err());
        }
    }
}
