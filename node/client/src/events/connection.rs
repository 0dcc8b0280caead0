//! One request to `GET /events`, from its first message until it is interrupted.

use std::collections::VecDeque;
use std::time::Duration;

use conclave_common::exit::{Exit, Failure};
use reqwest::{Response, StatusCode};
use tokio::time::{Instant, timeout};

use super::parser::{Message, Parser};
use crate::api::connection::ConnectionError;
use crate::api::{Caller, ClientRequest, ClientResponse, HttpsClient};
use crate::session::Session;

/// The server sends a message at least every 10 seconds.
const SILENCE_MAX: Duration = Duration::from_secs(30);

/// The messages of one log entry. There are none if the server has only reported its progress.
pub(crate) struct Batch {
    pub(crate) messages: Vec<Message>,
    /// The position after these messages.
    pub(crate) cursor: String,
    pub(super) index: Option<u64>,
    /// The time since the node was last in sync with its leader, which only progress reports contain.
    pub(super) stale_ms: Option<u64>,
}

/// Why a connection delivers no further batch.
pub(super) enum Interruption {
    /// The server sent `end` with this reason.
    Ended(String),
    /// The server cannot resume from the cursor.
    Gone(Failure),
    Failed(Failure),
}

impl From<Failure> for Interruption {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

pub(super) struct Connection {
    response: Response,
    parser: Parser,
    received: VecDeque<Message>,
    pub(super) opened: Instant,
}

impl Connection {
    pub(super) async fn open(
        session: &mut Session,
        request: ClientRequest,
    ) -> Result<Self, Interruption> {
        // A reused connection would lead through a load balancer to the same node, even if that node is drained.
        let request = request.header("accept", "text/event-stream").header("connection", "close");
        session.renew().await?;
        let mut response = send(session, request.clone()).await?;
        if response.status() == StatusCode::UNAUTHORIZED {
            session.log_in().await?;
            response = send(session, request).await?;
        }
        if response.status().is_success() {
            let (parser, received) = Default::default();
            return Ok(Self { response, parser, received, opened: Instant::now() });
        }
        let response = receive(&session.api, ClientResponse::read(response)).await?;
        Err(match response.status {
            StatusCode::GONE => Interruption::Gone(response.to_failure()),
            StatusCode::NOT_FOUND => {
                let url = session.api.url();
                let text = format!("{url} does not provide an event stream; upgrade the server");
                Failure::new(Exit::NotFound, text).into()
            }
            _ => response.to_failure().into(),
        })
    }

    /// Holds messages back until their cursor arrives, because the server repeats an entry that was cut off.
    pub(super) async fn next(&mut self, api: &HttpsClient) -> Result<Batch, Interruption> {
        let mut messages = Vec::new();
        loop {
            let message = self.next_message(api).await?;
            let (cursor, index) = (message.id.clone(), message.data["index"].as_u64());
            let stale_ms = message.data["stale_ms"].as_u64();
            match message.event.as_str() {
                "end" => {
                    let reason = message.data["reason"].as_str().unwrap_or_default();
                    return Err(Interruption::Ended(reason.to_owned()));
                }
                "progress" => {}
                _ => messages.push(message),
            }
            if let Some(cursor) = cursor {
                return Ok(Batch { messages, cursor, index, stale_ms });
            }
        }
    }

    async fn next_message(&mut self, api: &HttpsClient) -> Result<Message, Failure> {
        loop {
            if let Some(message) = self.received.pop_front() {
                return Ok(message);
            }
            let chunk = receive(api, self.response.chunk()).await?.ok_or_else(|| {
                Failure::new(Exit::Unavailable, format!("{} closed the connection", api.url()))
            })?;
            self.received.extend(self.parser.feed(&chunk)?);
        }
    }
}

async fn send(session: &Session, request: ClientRequest) -> Result<Response, Failure> {
    receive(&session.api, session.api.build(Caller::Token(&session.token), request).send()).await
}

async fn receive<T>(
    api: &HttpsClient,
    data: impl Future<Output = Result<T, impl Into<ConnectionError>>>,
) -> Result<T, Failure> {
    let result = timeout(SILENCE_MAX, data).await.map_err(|_| {
        let text = format!("no data from {} for {} seconds", api.url(), SILENCE_MAX.as_secs());
        Failure::new(Exit::Unavailable, text)
    })?;
    result.map_err(|error| api.connection_failure(&error.into()))
}
