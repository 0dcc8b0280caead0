//! The position of one request in the event stream.

use std::sync::Arc;
use std::time::Duration;

use conclave_api_core::capacity::Lane;
use conclave_api_core::credentials::access_token::VerifiedToken;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::budget::off_runtime;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::services::Services;
use conclave_api_core::timeline;
use conclave_domain::model::site::Promotion;
use conclave_domain::types::id::RoleId;
use conclave_domain::types::time::LogIndex;
use conclave_storage::View;
use tokio::time::Instant;

use super::batch::ScanError;
use super::filter::Filter;
use super::message::Message;
use super::reader::{Hub, Reader};
use super::scan::{Page, Watcher, scan};
use super::topic::{self, Topic};

/// The longest time without a message.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(10);
/// Filtering a larger batch counts as a scan, as does reading from disk. Thousands of watchers may filter it at once.
const INLINE_EVENTS_MAX: usize = 256;

#[derive(Clone)]
pub(crate) struct Feed {
    pub(crate) timeline: String,
    promotion: Option<Promotion>,
    reader: Arc<Reader>,
    filter: Filter,
    position: LogIndex,
    until: Option<LogIndex>,
    /// The last entry when the request began, which the reader may not have reached yet.
    opened_at: LogIndex,
    interest: Option<Interest>,
}

/// The topics of a watcher, and what they were computed from.
#[derive(Clone)]
struct Interest {
    topics: Vec<Topic>,
    index: LogIndex,
    groups: Vec<RoleId>,
}

impl Feed {
    pub(crate) fn new(
        call: &mut RequestContext,
        hub: &Hub,
        filter: Filter,
        position: LogIndex,
        until: Option<LogIndex>,
    ) -> Self {
        let version = call.version();
        let view = version.view();
        Self {
            timeline: hub.timeline(&view),
            promotion: timeline::promotion(view.state),
            reader: hub.reader(&call.services),
            filter,
            position,
            until,
            opened_at: view.applied,
            interest: None,
        }
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.until.is_some_and(|until| self.position >= until)
    }

    pub(crate) fn progress(&self, services: &Services) -> Message {
        Message::Progress { index: self.position.0, stale_ms: services.stale_ms() }
    }

    /// Reads the next page in the request's view. The outer error concerns the request, and the inner one the log.
    pub(crate) async fn peek(
        &mut self,
        call: &mut RequestContext,
    ) -> Result<Result<Page, ScanError>, ApiError> {
        let groups = &call.caller()?.groups;
        self.interest.take_if(|interest| interest.groups != *groups);
        // Newer entries are left to the reader, or every watcher would decode them.
        let last = self.reader.through().max(self.opened_at);
        let until = Some(self.until.map_or(last, |until| until.min(last)));
        let recent = self.reader.recent(self.position);
        let is_small = recent.batch.as_ref().is_some_and(|batch| batch.events <= INLINE_EVENTS_MAX);
        let is_cheap = self.interest.is_some() && (is_small || last <= self.position);
        let services = Arc::clone(&call.services);
        let read = |view: &View<'_>, caller: &VerifiedToken| {
            if timeline::promotion(view.state) != self.promotion {
                return Ok(Err(ScanError::Diverged));
            }
            let (subject, filter, settings) =
                (caller.as_subject(), &self.filter, services.settings());
            self.interest.get_or_insert_with(|| Interest {
                topics: topic::of_watcher(view.state, subject, filter),
                index: view.applied,
                groups: caller.groups.clone(),
            });
            let watcher =
                Watcher { subject, filter, cluster_accounts: &settings.cluster_accounts, until };
            Ok(scan(view, &watcher, self.position, &recent, services.state.fail_points()))
        };
        if is_cheap {
            return call.with_view(read);
        }
        let _turn = call.turn_in(Lane::Watchers).await?;
        off_runtime(|| call.with_view(read))
    }

    /// Moves past a page, and returns its messages.
    pub(crate) fn advance(&mut self, page: Page) -> Vec<Message> {
        if page.messages.iter().any(|message| matches!(message, Message::AccessChanged { .. })) {
            self.interest.take_if(|interest| interest.index < page.through);
        }
        self.position = page.through;
        page.messages
    }

    /// Waits until there may be something to read, and moves past the entries that do not concern the watcher.
    pub(crate) async fn wait(&mut self, deadline: Instant) {
        tokio::task::yield_now().await;
        let Some(interest) = &self.interest else { return };
        if self.position < self.opened_at {
            return;
        }
        let may_skip = self.until.is_none() && interest.index <= self.position;
        let topics = if may_skip { interest.topics.as_slice() } else { &[Topic::ANY] };
        self.position = self.reader.wait(self.position, topics, deadline).await;
    }
}
