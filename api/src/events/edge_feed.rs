//! Follows the log for one edge. Entries that cannot concern its part cost it nothing.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use conclave_api_core::capacity::{Lane, Share};
use conclave_api_core::edge::profile::Profile;
use conclave_api_core::edge::tracker::{Inputs, Tracker};
use conclave_api_core::edge::wire::{Frame, Inventory, ROWS_MAX, summary};
use conclave_api_core::edge_hub::limits::StreamPlace;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::budget::off_runtime;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::services::Services;
use conclave_api_core::timeline;
use conclave_domain::model::site::Promotion;
use conclave_domain::state::State;
use conclave_domain::types::id::RoleId;
use conclave_domain::types::time::LogIndex;
use conclave_storage::View;
use tokio::time::{Instant, sleep_until};

use super::batch::Batch;
use super::reader::{Hub, Reader};
use super::topic::{self, Topic};

pub(crate) const HEARTBEAT: Duration = Duration::from_secs(1);
/// The pause after entries that woke the feed in vain. It bounds what a stream of them costs for each edge.
const REST: Duration = Duration::from_millis(100);
/// The profile can change without a log entry.
const PROFILE_CHECK: Duration = Duration::from_secs(5);
/// A change to a KV path that changes no value wakes nobody.
const PATH_CHECK: Duration = Duration::from_millis(500);
/// A stream that has omitted something ends at this age, so that the edge asks another member.
const RETRY_AFTER: Duration = Duration::from_secs(30);
const DELIVERY_BYTES: usize = 256 << 10;
/// With more events to examine, the part is computed again instead.
const EVENTS_MAX: usize = 8_192;

#[derive(Clone)]
pub(crate) struct EdgeFeed {
    edge: RoleId,
    tracker: Tracker,
    reader: Arc<Reader>,
    /// The last entry that the tracker has seen.
    position: LogIndex,
    promotion: Option<Promotion>,
    topics: Vec<Topic>,
    /// The profile and the enabled authenticators of the last refresh.
    sent: Option<(Profile, Vec<String>)>,
    opened_at: Instant,
    heartbeat_at: Instant,
    profile_check_at: Instant,
    rests_until: Instant,
    stream: Arc<StreamPlace>,
    _place: Arc<Share>,
}

impl EdgeFeed {
    /// `None` if the inventory is the summary of other rows than those of the part.
    pub(crate) async fn open(
        call: &mut RequestContext,
        hub: &Hub,
        inventory: Inventory,
    ) -> Result<Option<Self>, ApiError> {
        let (edge, now) = (call.caller()?.role.clone(), Instant::now());
        let (rows, expected) = match inventory {
            Inventory::Rows(rows) => (rows, None),
            Inventory::Summary(expected) => (BTreeSet::new(), Some(expected)),
        };
        let mut feed = Self {
            stream: Arc::new(call.services.edge_limits.open_stream(&edge)?),
            tracker: Tracker::new(edge.clone(), rows),
            edge,
            reader: hub.reader(&call.services),
            position: LogIndex(0),
            promotion: timeline::promotion(call.version().view().state),
            topics: Vec::new(),
            sent: None,
            opened_at: now,
            heartbeat_at: now,
            profile_check_at: now,
            rests_until: now,
            _place: Arc::new(call.join_waiting_requests()?),
        };
        let (_turn, services) = (call.turn_in(Lane::Watchers).await?, Arc::clone(&call.services));
        off_runtime(|| call.with_view(|view, _| feed.refresh(&services, view)))?;
        if let Some(expected) = expected {
            if summary(&feed.tracker.rows()) != expected {
                return Ok(None);
            }
            feed.tracker.assume_sent();
        }
        Ok(Some(feed))
    }

    /// Whether to call [`Self::changes`] next. Otherwise, call [`Self::heartbeat`].
    pub(crate) fn has_changes(&mut self, services: &Services) -> Result<bool, ApiError> {
        if self.stream.is_replaced() {
            return Err(ApiError::unavailable("the edge has opened another stream"));
        }
        let is_due = self.tracker.omission().is_some() && self.opened_at.elapsed() > RETRY_AFTER;
        if is_due && self.tracker.is_complete() {
            return Err(ApiError::unavailable("this node could not send all of the part"));
        }
        self.needs_refresh(services)
    }

    /// A commit without changes, if one is due.
    pub(crate) fn heartbeat(&mut self) -> Option<Frame> {
        let now = Instant::now();
        self.rests_until = now + REST;
        let synced_at = self.reader.synced_at(self.position).filter(|_| now >= self.heartbeat_at);
        synced_at.map(|at| self.commit(at))
    }

    /// The next frames. This waits for the work of other watchers.
    pub(crate) async fn changes(
        &mut self,
        call: &mut RequestContext,
    ) -> Result<Vec<Frame>, ApiError> {
        let services = Arc::clone(&call.services);
        let _turn = call.turn_in(Lane::Watchers).await?;
        // In this order, the view is at least as new as that time.
        let synced_at =
            services.synced_at().ok_or(ApiError::unavailable("this node is not in sync"))?;
        call.fix_view();
        let cipher = services.cipher()?;
        let mut frames = off_runtime(|| {
            call.with_view(|view, _| {
                self.refresh(&services, view)?;
                self.tracker.next_frames(view, &cipher, DELIVERY_BYTES)
            })
        })?;
        frames.extend(self.tracker.is_complete().then(|| self.commit(synced_at)));
        Ok(frames)
    }

    /// Waits until there may be frames.
    pub(crate) async fn wait(&mut self) {
        if self.tracker.is_complete() {
            sleep_until(self.rests_until).await;
            let deadline = self.heartbeat_at.min(Instant::now() + PATH_CHECK);
            self.position = self.reader.wait(self.position, &self.topics, deadline).await;
        }
    }

    /// Shows the tracker the entries that the reader has decoded for all watchers.
    fn needs_refresh(&mut self, services: &Services) -> Result<bool, ApiError> {
        while self.reader.through() > self.position {
            let Some(batch) = self.reader.recent(self.position).batch else { return Ok(true) };
            services.state.read(|view| self.observe(view.state, &batch));
        }
        services.state.read(|view| self.tracker.observe_paths(view.state));
        if Instant::now() >= self.profile_check_at {
            services.state.read(|view| self.check_profile(services, view.state))?;
        }
        Ok(self.tracker.is_outdated() || !self.tracker.is_complete())
    }

    fn observe(&mut self, state: &State, batch: &Batch) {
        let later = batch.entries.iter().filter(|entry| entry.history.index > self.position.0);
        for event in later.flat_map(|entry| &entry.history.events) {
            self.tracker.observe(state, event);
        }
        self.position = batch.through;
    }

    fn check_profile(&mut self, services: &Services, state: &State) -> Result<Profile, ApiError> {
        let settings = services.settings();
        let profile =
            Profile::new(state, &self.edge, &settings, services.edge_port()?.facts(state));
        let current = Some((profile.clone(), settings.authenticators.clone()));
        if self.sent != current {
            self.tracker.invalidate();
        }
        (self.sent, self.profile_check_at) = (current, Instant::now() + PROFILE_CHECK);
        Ok(profile)
    }

    fn refresh(&mut self, services: &Services, view: &View<'_>) -> Result<(), ApiError> {
        if timeline::promotion(view.state) != self.promotion || view.applied < self.position {
            return Err(ApiError::unavailable("this node has a new timeline"));
        }
        let profile = &self.check_profile(services, view.state)?;
        if self.tracker.part().is_some() {
            match Batch::read(view, self.position, EVENTS_MAX, &services.page_cache) {
                Ok(batch) if batch.through == view.applied => self.observe(view.state, &batch),
                Ok(_) | Err(_) => self.tracker.invalidate(),
            }
        }
        self.tracker.observe_paths(view.state);
        let is_new = self.tracker.part().is_none();
        let (cipher, settings) = (&*services.cipher()?, &**services.settings());
        self.tracker
            .refresh(view.state, Inputs { cipher, settings, profile, rows_max: ROWS_MAX })?;
        if let Some(part) = self.tracker.part().filter(|_| is_new) {
            self.topics = topic::of_edge(view.state, part);
        }
        self.position = view.applied;
        Ok(())
    }

    fn commit(&mut self, synced_at: Instant) -> Frame {
        let ms = |time: Duration| i64::try_from(time.as_millis()).unwrap_or(i64::MAX);
        let synced_ms = ms(synced_at - self.opened_at) - ms(self.opened_at - synced_at) - 1;
        (self.heartbeat_at, self.rests_until) = (Instant::now() + HEARTBEAT, Instant::now());
        Frame::Commit { index: self.position.0, synced_ms }
    }
}
