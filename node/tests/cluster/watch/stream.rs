//! A plain reader of the event stream, which neither reconnects nor filters.

use reqwest::StatusCode;
use serde_json::{Value, json};

use crate::fixture::Request;

pub(super) struct Stream {
    response: reqwest::Response,
    buffer: String,
}

impl Stream {
    pub(super) async fn open(request: Request) -> Self {
        let response = request.open().await;
        assert_eq!(response.status(), StatusCode::OK);
        Self { response, buffer: String::new() }
    }

    /// The next message of this type, or `None` once the connection is closed.
    pub(super) async fn next(&mut self, event: &str) -> Option<Value> {
        loop {
            let Some(end) = self.buffer.find("\n\n") else {
                self.buffer.push_str(str::from_utf8(&self.response.chunk().await.ok()??).unwrap());
                continue;
            };
            let block: String = self.buffer.drain(..end + 2).collect();
            let field = |name| block.lines().find_map(|line| line.strip_prefix(name));
            if field("event: ") == Some(event) {
                let data: Value = field("data: ").unwrap().parse().unwrap();
                return Some(json!({"id": field("id: "), "data": data}));
            }
        }
    }
}

/// The version that a `change` message reports.
pub(super) fn version(message: &Value) -> u64 {
    message["data"]["events"][0]["version"].as_u64().unwrap()
}
