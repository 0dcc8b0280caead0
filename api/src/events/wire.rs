//! Cursors, and messages in the form that clients receive.

use bytes::Bytes;
use conclave_api_core::wire::json;
use conclave_domain::types::time::LogIndex;
use schemars::JsonSchema;
use serde::Serialize;

use super::message::Message;

const TIMELINE_DIGITS: usize = 8;

/// The short form of a [timeline's ID](conclave_api_core::timeline::id).
pub fn timeline_id(full_id: &str) -> String {
    format!("{full_id:.TIMELINE_DIGITS$}")
}

pub(crate) fn cursor(timeline: &str, index: u64) -> String {
    format!("{timeline}.{index}")
}

/// Parses `TIMELINE.INDEX` or `INDEX`.
pub(crate) fn parse_cursor(text: &str) -> Option<(Option<&str>, LogIndex)> {
    let (timeline, index) =
        text.split_once('.').map_or((None, text), |(id, index)| (Some(id), index));
    let is_id =
        |id: &str| id.len() == TIMELINE_DIGITS && id.bytes().all(|byte| byte.is_ascii_hexdigit());
    timeline.is_none_or(is_id).then_some((timeline, LogIndex(index.parse().ok()?)))
}

/// A message in the event stream.
#[derive(Serialize, JsonSchema)]
pub(crate) struct EventMessage<'a> {
    /// The message type: `change`, `access-changed`, `progress` or `end`.
    event: &'static str,
    /// The cursor from which to resume after this message.
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<String>,
    /// The content of the message.
    data: &'a Message,
}

/// Only the last message of an entry gets its cursor, so that an entry that was cut off is sent again.
pub(crate) fn with_cursors<'a>(timeline: &str, messages: &'a [Message]) -> Vec<EventMessage<'a>> {
    let framed = messages.iter().enumerate().map(|(at, data)| {
        let is_last =
            |&index: &u64| messages.get(at + 1) != Some(&Message::AccessChanged { index });
        let id = data.index().filter(is_last).map(|index| cursor(timeline, index));
        EventMessage { event: data.name(), id, data }
    });
    framed.collect()
}

pub(crate) fn server_sent_events(timeline: &str, messages: &[Message]) -> Bytes {
    let mut bytes = Vec::new();
    for EventMessage { event, id, data } in with_cursors(timeline, messages) {
        let id = id.map_or_default(|id| format!("id: {id}\n"));
        bytes.extend(format!("event: {event}\n{id}data: ").bytes());
        json::write(&mut bytes, data);
        bytes.extend(b"\n\n");
    }
    bytes.into()
}
