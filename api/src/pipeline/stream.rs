//! Delivers a stream after its request has been audited. Each delivery repeats these steps:
//!
//! ```text
//! room at the client → view → caller → messages → wait
//! ```

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use conclave_api_core::error::ApiError;
use conclave_api_core::http::disconnect::Disconnect;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::credential::Credential;
use conclave_api_core::services::Services;
use conclave_authn::Registry;
use http::Response;
use tokio::sync::mpsc::{self, Permit, Sender};
use tokio::time::{Instant, timeout};

use super::entry::Entry;
use crate::events::feed::{Feed, SILENCE_MAX};
use crate::events::wire::server_sent_events;
use crate::events::{EndReason, Message, ScanError};

/// A client that accepts no data for this long is disconnected.
const STALL_SECONDS_MAX: u32 = 30;

pub(super) struct Stream<F> {
    pub(super) call: Box<RequestContext>,
    pub(super) entry: Entry,
    pub(super) credential: Credential,
    pub(super) logins: Arc<Registry>,
    pub(super) feed: F,
}

/// Sends what one kind of feed has.
pub(super) trait Deliver: Send + 'static {
    /// `None` if the client has stopped reading.
    fn deliver(&mut self, sender: &Sender<Bytes>) -> impl Future<Output = Option<()>> + Send;
}

impl<F> Stream<F> {
    /// Makes the stream the body of a response.
    pub(super) fn start(mut self, response: &mut Response<Body>)
    where
        Self: Deliver,
    {
        let (sender, mut receiver) = mpsc::channel(1);
        let chunks = futures::stream::poll_fn(move |context| {
            receiver.poll_recv(context).map(|chunk| chunk.map(Ok::<Bytes, Infallible>))
        });
        *response.body_mut() = Body::from_stream(chunks);
        let disconnect = Disconnect::default();
        response.extensions_mut().insert(disconnect.clone());
        tokio::spawn(async move {
            let delivered = tokio::select! {
                delivered = self.deliver(&sender) => delivered,
                () = sender.closed() => return,
            };
            if delivered.is_none() && !sender.is_closed() {
                disconnect.trigger();
            }
        });
    }
}

impl Deliver for Stream<Feed> {
    async fn deliver(&mut self, sender: &Sender<Bytes>) -> Option<()> {
        let (services, timeline) = (Arc::clone(&self.call.services), self.feed.timeline.clone());
        let encode = |messages: &[Message]| server_sent_events(&timeline, messages);
        room(sender, &services).await?.send(encode(&[self.feed.progress(&services)]));
        let mut progress_at = Instant::now() + SILENCE_MAX;
        loop {
            let room = room(sender, &services).await?;
            // Boxed, so that an idle stream is small.
            let messages = Box::pin(self.next_messages(progress_at)).await;
            self.call.release_view();
            let messages = messages.unwrap_or_else(|reason| vec![Message::End { reason }]);
            if !messages.is_empty() {
                room.send(encode(&messages));
                progress_at = Instant::now() + SILENCE_MAX;
            }
            if matches!(messages.into_iter().next_back(), Some(Message::End { .. })) {
                return Some(());
            }
            let expiry = Instant::now() + self.credential_ttl();
            self.feed.wait(progress_at.min(expiry)).await;
        }
    }
}

impl Stream<Feed> {
    async fn next_messages(&mut self, progress_at: Instant) -> Result<Vec<Message>, EndReason> {
        self.verify().await?;
        let page = self.feed.peek(&mut self.call).await.map_err(|error| self.reason(&error))?;
        let mut messages = self.feed.advance(page.map_err(|error| match error {
            ScanError::Compacted { .. } => EndReason::Compacted,
            ScanError::NoJournal | ScanError::Diverged => EndReason::Diverged,
            ScanError::Storage(error) => {
                tracing::error!(%error, request_id = %self.call.request_id, "http.fault");
                EndReason::Stale
            }
        })?);
        if self.feed.is_complete() || messages.is_empty() && Instant::now() >= progress_at {
            messages.push(self.feed.progress(&self.call.services));
        }
        messages
            .extend(self.feed.is_complete().then_some(Message::End { reason: EndReason::Until }));
        Ok(messages)
    }
}

impl<F> Stream<F> {
    /// Verifies the caller in the newest view. The staleness limit takes the place of a barrier.
    pub(super) async fn verify(&mut self) -> Result<(), EndReason> {
        let call = &mut *self.call;
        if call.services.is_draining() {
            return Err(EndReason::Draining);
        }
        if call.services.check_in_service().is_err() || call.check_staleness().is_err() {
            return Err(EndReason::Stale);
        }
        if call.is_from_console() && !call.services.settings().console.enabled {
            return Err(EndReason::Forbidden);
        }
        call.now = call.services.clock.now();
        call.deadline = Instant::now() + call.services.settings().request_time_max;
        call.fix_view();
        let verdict = self.logins.verifier.verify(call, &self.credential).await;
        let (caller, conditions) = verdict.map_err(|denied| self.reason(&denied.refusal))?;
        self.call.principal = Some(caller);
        self.call.progress.conditions = conditions;
        // A scan may have to wait for its turn, and then checks the conditions in the view of that moment.
        self.call.release_view();
        Ok(())
    }

    fn credential_ttl(&self) -> Duration {
        let now = self.call.now;
        let seconds = if let Credential::Session(session) = &self.credential {
            session.seconds_left(now)
        } else {
            self.call.caller().map_or(0, |caller| caller.expires_at - now.seconds())
        };
        Duration::from_secs(seconds.try_into().unwrap_or(0))
    }

    fn reason(&self, error: &ApiError) -> EndReason {
        if error.status().is_server_error() {
            EndReason::Stale
        } else if self.credential_ttl().is_zero() {
            EndReason::TokenExpired
        } else {
            EndReason::Forbidden
        }
    }
}

/// Waits until the connection has taken the previous delivery. A client that does not read must not delay a shutdown.
pub(super) async fn room<'a>(
    sender: &'a Sender<Bytes>,
    services: &Services,
) -> Option<Permit<'a, Bytes>> {
    for _ in 0..STALL_SECONDS_MAX {
        match timeout(Duration::from_secs(1), sender.reserve()).await {
            Ok(permit) => return permit.ok(),
            Err(_elapsed) if services.is_draining() => break,
            Err(_elapsed) => {}
        }
    }
    None
}
