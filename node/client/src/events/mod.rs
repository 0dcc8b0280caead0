//! The client of the event stream. It outlasts connections and access tokens, and delivers each log entry once.

mod connection;
mod parser;
pub mod text;

use std::mem::take;
use std::time::Duration;

use conclave_common::exit::{Exit, Failure};
use conclave_domain::types::id::Id;
use reqwest::Method;
use serde_json::json;
use tokio::time::sleep;

use self::connection::{Batch, Connection, Interruption};
pub(crate) use self::parser::Message;
use crate::api::ClientRequest;
use crate::api::retry::{self, Backoff};
use crate::api::staleness::SyncStatus;
use crate::session::Session;
use crate::terminal::output::{print_note, with_hint};

const PAUSE_FIRST: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// What a stream delivers. The default is every change from now on.
#[derive(Default)]
pub(crate) struct Subscription {
    pub(crate) resources: Vec<Id>,
    pub(crate) prefix: Option<String>,
    pub(crate) event: Option<String>,
    /// A cursor or a log index.
    pub(crate) after: Option<String>,
    pub(crate) until: Option<u64>,
    /// Whether a cursor that is no longer valid results in `access-changed` instead of an error.
    pub(crate) restart: bool,
}

impl Subscription {
    fn request(&self) -> ClientRequest {
        let request = ClientRequest::new(Method::GET, "/events")
            .query_opt("after", self.after.as_ref())
            .query_opt("until", self.until)
            .query_opt("prefix", self.prefix.as_ref())
            .query_opt("event", self.event.as_ref());
        self.resources.iter().fold(request, |request, id| request.query("resource", &id.to_text()))
    }
}

pub(crate) struct EventStream {
    session: Session,
    subscription: Subscription,
    connection: Option<Connection>,
    /// Limits the retries until the first batch arrives, so that a wrong setup is reported.
    startup: Option<Backoff>,
    pause: Duration,
    /// The error that was last reported during the current outage.
    outage: Option<String>,
    has_gap: bool,
    sync: SyncStatus,
}

impl EventStream {
    pub(crate) fn new(session: Session, subscription: Subscription) -> Self {
        Self {
            session,
            subscription,
            connection: None,
            startup: Some(Backoff::new(retry::WINDOW)),
            pause: PAUSE_FIRST,
            outage: None,
            has_gap: false,
            sync: SyncStatus::default(),
        }
    }

    /// Waits for the next batch, or returns `None` after [`Subscription::until`]. The first batch arrives as soon
    /// as the stream is open.
    pub(crate) async fn next(&mut self) -> Result<Option<Batch>, Failure> {
        loop {
            match self.receive().await {
                Ok(batch) => return Ok(Some(self.accept(batch))),
                Err(Interruption::Ended(reason)) if reason == "until" => return Ok(None),
                // The response to the next request shows whether the reason still applies.
                Err(Interruption::Ended(_)) => self.back_off().await,
                Err(Interruption::Gone(failure)) => self.restart(&failure)?,
                Err(Interruption::Failed(failure)) => self.wait_to_retry(failure).await?,
            }
        }
    }

    /// Calls `changed` with the log index of each change. It is also called once the stream is open, to cover
    /// earlier changes.
    pub(crate) async fn on_change(mut self, changed: impl Fn(u64)) -> Result<(), Failure> {
        let mut is_first = true;
        while let Some(batch) = self.next().await? {
            if take(&mut is_first) || !batch.messages.is_empty() {
                changed(batch.index.unwrap_or(0));
            }
        }
        Ok(())
    }

    async fn receive(&mut self) -> Result<Batch, Interruption> {
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => Connection::open(&mut self.session, self.subscription.request()).await?,
        };
        let batch = connection.next(&self.session.api).await;
        let is_established = connection.opened.elapsed() > PAUSE_MAX;
        if is_established {
            self.pause = PAUSE_FIRST;
        }
        if let Ok(Batch { stale_ms: Some(stale_ms), .. }) = batch {
            self.sync.observe(self.session.api.url(), stale_ms);
            // A new connection is kept, because even a node that is out of sync may have changes to deliver.
            if self.sync.is_out_of_sync && is_established {
                self.session.api.reconnect();
                return batch;
            }
        }
        self.connection = batch.is_ok().then_some(connection);
        batch
    }

    fn accept(&mut self, mut batch: Batch) -> Batch {
        self.startup = None;
        self.subscription.after = Some(batch.cursor.clone());
        if self.outage.take().is_some() {
            print_note("Reconnected to the event stream.");
        }
        // The gap is reported once the new stream is open, so that a consumer that reloads misses no later change.
        if take(&mut self.has_gap) {
            batch.messages.push(Message {
                event: "access-changed".to_owned(),
                id: Some(batch.cursor.clone()),
                data: json!({"index": batch.index}),
            });
        }
        batch
    }

    fn restart(&mut self, failure: &Failure) -> Result<(), Failure> {
        if !self.subscription.restart || self.subscription.after.take().is_none() {
            let hint = "To skip the missed changes and continue from now, specify --restart.";
            return Err(with_hint(failure, hint));
        }
        print_note("Warning: the cursor is no longer valid, so changes may have been missed.");
        self.has_gap = true;
        Ok(())
    }

    async fn wait_to_retry(&mut self, failure: Failure) -> Result<(), Failure> {
        if let Some(backoff) = &mut self.startup {
            let is_retried = failure.exit == Exit::Unavailable
                && backoff
                    .wait(self.session.api.url(), Some(&failure.message), Duration::ZERO)
                    .await;
            return if is_retried { Ok(()) } else { Err(failure) };
        }
        if !retry::may_pass(&failure) {
            return Err(failure);
        }
        if self.outage.as_ref() != Some(&failure.message) {
            print_note(format_args!("Reconnecting to the event stream after an error: {failure}"));
            self.outage = Some(failure.message);
        }
        self.back_off().await;
        Ok(())
    }

    async fn back_off(&mut self) {
        sleep(self.pause).await;
        self.pause = (self.pause * 2).min(PAUSE_MAX);
    }
}
