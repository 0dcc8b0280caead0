//! Splits the bytes of an event stream into messages.

use std::mem::take;

use conclave_common::exit::{Context, Exit, Failure};
use serde::Serialize;
use serde_json::Value;

use crate::api::parse_response;

/// Far above the largest message, which has 1,000 events.
const MESSAGE_BYTES_MAX: usize = 64 << 20;

/// One server-sent event. It serializes like an element of the long poll's response.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Message {
    pub(crate) event: String,
    /// The cursor, which only the last message of a log entry has.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) id: Option<String>,
    pub(crate) data: Value,
}

/// The incomplete message of one connection.
#[derive(Default)]
pub(super) struct Parser {
    line: Vec<u8>,
    event: String,
    id: Option<String>,
    data: String,
}

impl Parser {
    /// Returns the messages that `chunk` completes.
    pub(super) fn feed(&mut self, chunk: &[u8]) -> Result<Vec<Message>, Failure> {
        let mut messages = Vec::new();
        for part in chunk.split_inclusive(|byte| *byte == b'\n') {
            self.line.extend_from_slice(part);
            if self.line.len() + self.data.len() > MESSAGE_BYTES_MAX {
                let text = format!("a message exceeds the limit of {MESSAGE_BYTES_MAX} bytes");
                return Err(Failure::new(Exit::Failed, text));
            }
            if part.ends_with(b"\n") {
                messages.extend(self.finish_line()?);
            }
        }
        Ok(messages)
    }

    fn finish_line(&mut self) -> Result<Option<Message>, Failure> {
        let line = String::from_utf8(take(&mut self.line))
            .context(Exit::Failed, "invalid response from the server")?;
        match line.split_once(':') {
            Some(("event", event)) => event.trim().clone_into(&mut self.event),
            Some(("id", id)) => self.id = Some(id.trim().to_owned()),
            Some(("data", data)) => self.data.push_str(data),
            None if line.trim().is_empty() => {
                let Self { event, id, data, .. } = take(self);
                if !data.is_empty() {
                    return Ok(Some(Message { event, id, data: parse_response(data.as_bytes())? }));
                }
            }
            _ => {}
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn complete_messages_are_the_same_wherever_chunks_are_split() {
        let stream = ": comment\nretry: 1\n\nevent: change\nid: a.1\ndata: [\"é:\",\ndata: 2]\n\n\
                      event:end\r\ndata:{}\r\n\r\nevent: change\nid: a.2\ndata: {}\n";
        let expected = json!([
            {"event": "change", "id": "a.1", "data": ["é:", 2]},
            {"event": "end", "data": {}},
        ]);
        for size in 1..=stream.len() {
            let mut parser = Parser::default();
            let chunks = stream.as_bytes().chunks(size);
            let messages: Vec<_> = chunks.flat_map(|chunk| parser.feed(chunk).unwrap()).collect();
            assert_eq!(json!(messages), expected, "{size}");
        }
    }

    #[test]
    fn invalid_data_is_an_error_and_is_not_skipped() {
        for stream in [&b"data: {\n\n"[..], b"data: \"\xff\"\n\n"] {
            assert_eq!(Parser::default().feed(stream).unwrap_err().exit, Exit::Failed);
        }
    }
}
